//! Takes the place of the scheduler, the kubelet, the cluster's DNS and kube-proxy.
//!
//! It is stricter than a kubelet: a broker that exits by itself, fails its liveness probe or overruns its grace period fails the test.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Child, Command};
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::outcome::{Outcome, ensure};
use serde_json::{Value, json};

use super::container::{Container, terminate};
use super::control_plane::{ControlPlane, NAMESPACE};
use super::host::{NET, PUBLIC_NET};
use super::{items, output, pod, text};

/// The limit for every wait.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The annotation with which external-dns names a load balancer.
pub(super) const DNS_ANNOTATION: &str = "external-dns.alpha.kubernetes.io/hostname";
/// The name of the host in the public subnet.
pub(super) const NODE_NAME: &str = "nodes.example.test";

pub(super) struct Kubelet<'a> {
    plane: ControlPlane<'a>,
    /// The running pods by name.
    pub(super) pods: BTreeMap<String, Pod>,
    /// The ordinals of pods that are not scheduled for now.
    pub(super) held: BTreeSet<usize>,
    /// The address that a pod gets at its next start, by ordinal. Other pods get one that was never used.
    pub(super) next_addresses: BTreeMap<usize, String>,
    /// Whether pods are labeled with one of three zones.
    pub(super) has_zones: bool,
    addresses_used: u8,
    /// A pod's name keeps its last address until it has another one, as in a DNS cache.
    names: BTreeMap<String, String>,
    forwarded: Vec<(String, u64, String)>,
}

pub(super) struct Pod {
    pub(super) container: Container,
    pub(super) process: Child,
    pub(super) is_ready: bool,
    pub(super) restarts: u32,
    pub(super) probes_run: u32,
    object: Value,
    has_started: bool,
    /// For each probe, when it last ran and how often it has failed in a row.
    probes: BTreeMap<&'static str, (Stopwatch, u64)>,
    terminated: Option<Stopwatch>,
    reported: Value,
}

impl<'a> Kubelet<'a> {
    pub(super) fn new(plane: ControlPlane<'a>) -> Self {
        Self {
            plane,
            pods: BTreeMap::new(),
            held: BTreeSet::new(),
            next_addresses: BTreeMap::new(),
            has_zones: true,
            addresses_used: 1,
            names: BTreeMap::from([(NODE_NAME.to_owned(), format!("{PUBLIC_NET}.1"))]),
            forwarded: Vec::new(),
        }
    }

    /// Runs pods until `condition` holds.
    pub(super) fn until(&mut self, what: &str, mut condition: impl FnMut(&Self) -> Outcome<bool>) -> Outcome {
        let watch = Stopwatch::start();
        loop {
            for object in items(&self.plane.get("pods")?["items"]) {
                let name = text(&object["metadata"]["name"]);
                self.sync(name, object)
                    .map_err(|error| format!("waiting for {what}: pod {name}: {error}"))?;
            }
            self.sync_services()?;
            if condition(self)? {
                return Ok(());
            }
            if watch.left_of(TIMEOUT).is_none() {
                let state = self.plane.kubectl("get pods,events")?;
                return Err(format!("timed out waiting for {what}\n{state}").into());
            }
            std::thread::park_timeout(Duration::from_millis(400));
        }
    }

    fn sync(&mut self, name: &str, object: &Value) -> Outcome {
        let (plane, path) = (self.plane, format!("pods/{name}"));
        let is_deleted = !object["metadata"]["deletionTimestamp"].is_null();
        let Some(pod) = self.pods.get_mut(name) else {
            if is_deleted {
                let options =
                    json!({"gracePeriodSeconds": 0, "preconditions": {"uid": object["metadata"]["uid"]}});
                // This is repeated for as long as the pod exists.
                plane.request("DELETE", &path, Some(&options))?;
            } else if object["spec"]["nodeName"].is_null() {
                self.schedule(name, object)?;
            }
            return Ok(());
        };
        if is_deleted && pod.terminated.is_none() {
            terminate(&pod.process)?;
            pod.terminated = Some(Stopwatch::start());
        }
        let phase = match (pod.process.try_wait()?, pod.terminated) {
            (None, None) => pod.run_probes().map(|()| "Running")?,
            (None, Some(since)) => {
                let grace = object["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or_default();
                ensure(since.elapsed().as_secs() < grace, || "it does not stop".to_owned())?;
                "Running"
            }
            (Some(exit), None) if object["spec"]["restartPolicy"] == "Always" => {
                ensure(exit.code().is_none(), || format!("it ended with {exit}"))?;
                pod.process = pod.container.start(plane.0)?;
                (pod.has_started, pod.is_ready, pod.restarts) = (false, false, pod.restarts + 1);
                "Running"
            }
            (Some(exit), _) if exit.success() => "Succeeded",
            (Some(_), None) => "Failed",
            (Some(exit), Some(_)) => return Err(format!("it stopped with {exit}").into()),
        };
        pod.is_ready &= !is_deleted && phase == "Running";
        let ready = json!({"type": "Ready", "status": if pod.is_ready { "True" } else { "False" }});
        let status =
            json!({"status": {"phase": phase, "podIP": pod.container.address, "conditions": [ready]}});
        if status != pod.reported {
            // Without this time, a pod never becomes available under `minReadySeconds`.
            let now = output(Command::new("date").args(["--utc", "+%FT%TZ"]))?;
            let mut timed = status.clone();
            timed["status"]["conditions"][0]["lastTransitionTime"] = now.trim().into();
            let response = plane.request("PATCH", &format!("{path}/status"), Some(&timed))?;
            ensure(response["kind"] == "Pod", || response.to_string())?;
            pod.reported = status;
        }
        if phase != "Running" {
            plane.0.detach(&pod.container.address)?;
            self.pods.remove(name);
        }
        Ok(())
    }

    /// Binds a pod to a node and starts it, once its claims exist.
    fn schedule(&mut self, name: &str, object: &Value) -> Outcome {
        let (plane, index) = (self.plane, pod::index(object));
        if index.is_some_and(|index| self.held.contains(&index)) {
            return Ok(());
        }
        for volume in items(&object["spec"]["volumes"]) {
            if volume["persistentVolumeClaim"].is_object() && pod::claim(plane, volume)?.is_none() {
                return Ok(());
            }
        }
        plane.create(
            &format!("pods/{name}/binding"),
            &json!({"metadata": {"name": name}, "target": {"name": "node"}}),
        )?;
        // Since Kubernetes 1.35, the API server copies this label from the node when it binds the pod.
        let zone = index.filter(|_| self.has_zones).map(|index| format!("zone-{}", index % 3));
        let labels = json!({"metadata": {"labels": {"topology.kubernetes.io/zone": zone}}});
        let object = plane.request("PATCH", &format!("pods/{name}"), Some(&labels))?;
        self.addresses_used += 1;
        let address = index.and_then(|index| self.next_addresses.remove(&index));
        let address = address.unwrap_or_else(|| format!("{NET}.{}", self.addresses_used));
        plane.0.attach(&address)?;
        let container = pod::container(plane, &object, address)?;
        let pod = Pod {
            process: container.start(plane.0)?,
            container,
            is_ready: false,
            restarts: 0,
            probes_run: 0,
            object,
            has_started: false,
            probes: BTreeMap::new(),
            terminated: None,
            reported: Value::Null,
        };
        self.pods.insert(name.to_owned(), pod);
        Ok(())
    }

    /// Returns the pods that a Service sends connections to.
    pub(super) fn endpoints(&self, service: &Value) -> Vec<&Pod> {
        let spec = &service["spec"];
        let pods = self.pods.values().filter(|pod| selects(&spec["selector"], &pod.object));
        pods.filter(|pod| pod.is_ready || spec["publishNotReadyAddresses"] == true).collect()
    }

    /// Updates names and forwarded ports. In place of a virtual address, a Service's name has that of its first endpoint.
    fn sync_services(&mut self) -> Outcome {
        let (mut names, mut forwarded) = (self.names.clone(), Vec::new());
        for service in items(&self.plane.get("services")?["items"]) {
            let (name, spec) = (text(&service["metadata"]["name"]), &service["spec"]);
            for pod in self.endpoints(service).into_iter().rev() {
                let (address, port) = (&pod.container.address, &spec["ports"][0]);
                let to = format!("{address}:{}", pod.port(&port["targetPort"]));
                names.insert(format!("{name}.{NAMESPACE}.svc"), address.clone());
                if spec["clusterIP"] == "None" && pod.object["spec"]["subdomain"] == name {
                    let host = text(&pod.object["spec"]["hostname"]);
                    names.insert(format!("{host}.{name}.{NAMESPACE}.svc.cluster.local"), address.clone());
                } else if spec["type"] == "NodePort" {
                    forwarded.push((
                        format!("{PUBLIC_NET}.1"),
                        port["nodePort"].as_u64().unwrap_or_default(),
                        to,
                    ));
                } else if spec["type"] == "LoadBalancer" {
                    let public = format!("{PUBLIC_NET}.{}", 2 + pod::index(&pod.object).unwrap_or_default());
                    names.insert(
                        text(&service["metadata"]["annotations"][DNS_ANNOTATION]).to_owned(),
                        public.clone(),
                    );
                    forwarded.push((public, port["port"].as_u64().unwrap_or_default(), to));
                }
            }
        }
        if names != self.names {
            ["hosts", "container-hosts"].iter().try_for_each(|file| self.plane.0.set_names(file, &names))?;
        }
        if forwarded != self.forwarded {
            self.plane.0.forward(&forwarded)?;
        }
        (self.names, self.forwarded) = (names, forwarded);
        Ok(())
    }
}

/// Returns whether an object has all labels of a selector.
pub(super) fn selects(selector: &Value, object: &Value) -> bool {
    let labels = &object["metadata"]["labels"];
    selector.as_object().is_some_and(|selector| selector.iter().all(|(key, value)| labels[key] == *value))
}

impl Pod {
    /// Returns the number of a named port, or null.
    pub(super) fn port(&self, name: &Value) -> &Value {
        let ports = items(&self.object["spec"]["containers"][0]["ports"]);
        ports.iter().find(|port| port["name"] == *name).map_or(&Value::Null, |port| &port["containerPort"])
    }

    /// Runs a probe once. Like a kubelet, it does not verify the certificate.
    fn passes(&self, kind: &str) -> bool {
        let probe = &self.object["spec"]["containers"][0][kind];
        let (get, address) = (&probe["httpGet"], &self.container.address);
        let url =
            format!("{}://{address}:{}{}", text(&get["scheme"]), self.port(&get["port"]), text(&get["path"]));
        let limit = probe["timeoutSeconds"].to_string();
        output(Command::new("curl").args(["--fail", "--insecure", "--max-time", &limit, &url])).is_ok()
    }

    /// Runs the probes that are due.
    fn run_probes(&mut self) -> Outcome {
        let kinds: &[_] =
            if self.has_started { &["readinessProbe", "livenessProbe"] } else { &["startupProbe"] };
        for &kind in kinds {
            let (probe, last) = (&self.object["spec"]["containers"][0][kind], self.probes.get(kind));
            let Some(period) = probe["periodSeconds"].as_u64() else { continue };
            if last.is_some_and(|(ran, _)| ran.elapsed().as_secs() < period) {
                continue;
            }
            let failures = if self.passes(kind) { 0 } else { last.map_or(0, |(_, failures)| *failures) + 1 };
            let has_failed = Some(failures) >= probe["failureThreshold"].as_u64();
            self.probes.insert(kind, (Stopwatch::start(), failures));
            self.probes_run += 1;
            match kind {
                "readinessProbe" => self.is_ready = failures == 0 || self.is_ready && !has_failed,
                _ if has_failed => return Err(format!("its {kind} fails").into()),
                _ => self.has_started |= failures == 0,
            }
        }
        Ok(())
    }
}
