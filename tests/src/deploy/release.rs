//! A Helm release of the chart, and what an operator does with it.

use std::fs::{self, File};

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ClientError, Login, Security, Tls};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::outcome::{Outcome, ensure};
use serde_json::{Value, json};

use super::control_plane::{ControlPlane, NAMESPACE};
use super::host::Host;
use super::kafka::CREATE_TOPIC;
use super::kubelet::{Kubelet, NODE_NAME, Pod, selects};
use super::pod::secret_value;
use super::{items, packaging, text};
use crate::failover::{Load, TOPIC, evaluate};

/// The name of the client Service.
pub(super) const SERVICE: &str = "ringmain.brokers.svc";
pub(super) const PASSWORD: &str = "only-for-this-test";
const PARTITIONS: u32 = 6;
const RECORDS_PER_SECOND: u32 = 200;

pub(super) struct Release<'a> {
    pub(super) host: &'a Host,
    pub(super) plane: ControlPlane<'a>,
    pub(super) kubelet: Kubelet<'a>,
    security: Security,
    load: Option<Load>,
}

/// Returns the DNS name of a pod.
pub(super) fn dns_name(index: usize) -> String {
    format!("ringmain-{index}.ringmain-headless.{NAMESPACE}.svc.cluster.local")
}

impl<'a> Release<'a> {
    /// Starts a Kubernetes cluster that knows ServiceMonitors.
    pub(super) fn new(host: &'a Host) -> Outcome<Self> {
        let plane = ControlPlane::start(host)?;
        let schema =
            json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let definition = json!({
            "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
            "spec": {
                "group": "monitoring.coreos.com", "scope": "Namespaced",
                "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        });
        plane.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition)?;
        plane.kubectl("wait --for condition=Established crd/servicemonitors.monitoring.coreos.com")?;
        Ok(Self { host, plane, kubelet: Kubelet::new(plane), security: Security::default(), load: None })
    }

    /// Creates the secret `admin`, and certificates for five pods in both layouts: `tls`, and `tls-0` to `tls-4`.
    /// Clients use TLS from then on, and with `logs_in` they authenticate.
    pub(super) fn create_secrets(&mut self, logs_in: bool) -> Outcome {
        let mut all = "create secret generic tls --from-file certs/ca.pem".to_owned();
        for node in 0..5 {
            let names = format!("{},{SERVICE},{NODE_NAME},ringmain-{node}.example.test", dns_name(node));
            self.host.shell(
                "./ringmain generate certificates --out certs --node $1 --names $2",
                &[&node.to_string(), &names],
            )?;
            let file = format!("certs/node-{node}");
            all += &format!(" --from-file {file}.pem,{file}.key");
            self.plane.kubectl(&format!(
                "create secret generic tls-{node} --from-file ca.crt=certs/ca.pem,tls.crt={file}.pem,tls.key={file}.key"
            ))?;
        }
        self.plane.kubectl(&all)?;
        fs::write(self.host.scratch.join("password"), PASSWORD)?;
        self.plane
            .kubectl("create secret generic admin --from-literal username=admin --from-file password")?;
        let tls = Tls::trusting_file(self.host.scratch.join("certs/ca.pem"))?;
        let security = Security::from(tls);
        self.security = if logs_in { security.with_login(Login::new("admin", PASSWORD)) } else { security };
        Ok(())
    }

    /// Installs or upgrades the release, and runs the pods of its hooks meanwhile. Earlier values stay in effect, except `decommission`.
    pub(super) fn helm(&mut self, values: &str) -> Outcome {
        let mut helm = self.plane.client("helm upgrade --install --reuse-values ringmain");
        let small =
            r#"settings={"storage.memory":"64MiB","storage.log_size":67108864,"group.rebalance_delay":0}"#;
        helm.arg(packaging("helm/ringmain")).args([
            "--set-json",
            small,
            "--set-json",
            "decommission=[]",
            "--set=minReadySeconds=1",
            "--set",
            values,
        ]);
        let errors = self.host.scratch.join("helm-errors");
        let mut helm = helm.stdout(self.host.log("helm")?).stderr(File::create(&errors)?).spawn()?;
        self.kubelet.until("Helm", |_| Ok(helm.try_wait()?.is_some()))?;
        let errors = fs::read_to_string(errors)?;
        ensure(helm.wait()?.success(), || format!("helm --set {values}: {errors}"))
    }

    /// Checks that Helm refuses these values with a message that contains `reason`.
    pub(super) fn refuses(&mut self, values: &str, reason: &str) -> Outcome {
        let error = self.helm(values).err().ok_or_else(|| format!("{values} is accepted"))?.to_string();
        ensure(error.contains(reason), || format!("expected \"{reason}\" from {error}"))
    }

    pub(super) fn pod(&self, index: usize) -> Outcome<&Pod> {
        Ok(self
            .kubelet
            .pods
            .get(&format!("ringmain-{index}"))
            .ok_or_else(|| format!("pod {index} does not run"))?)
    }

    pub(super) fn exec(&self, index: usize, arguments: &str) -> Outcome<String> {
        self.pod(index)?.container.exec(self.host, arguments)
    }

    pub(super) fn connect(&self, brokers: &str) -> Result<Client, ClientError> {
        Client::connect_with(brokers, ClientConfig::default(), self.security.clone())
    }

    /// Schedules held pods in this order. Each has been probed twice before the next one starts.
    pub(super) fn start_in_order(&mut self, order: &[usize]) -> Outcome {
        for index in order {
            self.kubelet.held.remove(index);
            let name = format!("ringmain-{index}");
            self.kubelet
                .until(&name, |kubelet| Ok(kubelet.pods.get(&name).is_some_and(|pod| pod.probes_run > 1)))?;
        }
        Ok(())
    }

    /// Deletes pods, and holds their replacements.
    pub(super) fn stop(&mut self, indexes: &[usize]) -> Outcome {
        self.kubelet.held.extend(indexes);
        let names: Vec<String> = indexes.iter().map(|index| format!("ringmain-{index}")).collect();
        self.plane.kubectl(&format!("delete pod --wait=false {}", names.join(" ")))?;
        self.kubelet
            .until("pods to stop", |kubelet| Ok(!names.iter().any(|name| kubelet.pods.contains_key(name))))
    }

    /// Waits until the rollout is complete, with this number of ready pods.
    pub(super) fn await_rollout(&mut self, what: &str, replicas: usize) -> Outcome {
        let plane = self.plane;
        self.kubelet.until(what, |kubelet| {
            if kubelet.pods.len() != replicas || !kubelet.pods.values().all(|pod| pod.is_ready) {
                return Ok(false);
            }
            let set = plane.get(&format!("/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/ringmain"))?;
            let counts = ["replicas", "readyReplicas", "updatedReplicas"];
            Ok(set["status"]["observedGeneration"] == set["metadata"]["generation"]
                && counts.iter().all(|count| set["status"][count] == replicas))
        })
    }

    /// Waits for the rollout. Then every node must be healthy, the members must be exactly the pods, and the load must make progress.
    pub(super) fn check(&mut self, what: &str, replicas: usize) -> Outcome {
        self.await_rollout(what, replicas)?;
        (0..replicas).try_for_each(|index| self.exec(index, "cluster health --wait 120").map(drop))?;
        let layout = self.connect(SERVICE)?.layout(false)?;
        let members = layout.nodes.iter().map(|member| member.node.get() as usize);
        ensure(members.eq(0..replicas), || format!("{what}: the members are {:?}", layout.nodes))?;
        self.await_progress()?;
        let Some(load) = &self.load else {
            println!("  {what}");
            return Ok(());
        };
        println!("  {what}: at most {} ms without an acknowledgement", load.longest_gap().as_millis());
        load.begin_gap();
        Ok(())
    }

    /// Waits until each partition has acknowledged another record of the load, if there is one.
    pub(super) fn await_progress(&mut self) -> Outcome {
        let (load, since) = (self.load.as_ref(), Stopwatch::start());
        self.kubelet
            .until("acknowledgements", |_| Ok(load.is_none_or(|load| since.elapsed() > load.open_gap())))
    }

    /// Creates the topics, and starts a producer and a consumer that bootstrap from the Service.
    pub(super) fn start_load(&mut self) -> Outcome {
        self.exec(0, CREATE_TOPIC)?;
        self.exec(0, &format!("topic create {TOPIC} --partitions {PARTITIONS}"))?;
        self.load = Some(Load::through(&|| self.connect(SERVICE), 1, RECORDS_PER_SECOND, PARTITIONS)?);
        Ok(())
    }

    /// Stops the load, reads every replica, and checks all that the clients saw.
    pub(super) fn finish_load(&mut self) -> Outcome {
        let mut load = self.load.take().ok_or("there is no load")?;
        load.stop()?;
        self.check("the load has stopped", self.kubelet.pods.len())?;
        let members: Vec<_> = (0..self.kubelet.pods.len()).map(|node| (node, dns_name(node))).collect();
        evaluate(&load.read_replicas(&|brokers| self.connect(brokers), &members)?)?;
        self.host.check_for_panics()
    }

    /// Returns whether the disruption budget lets a pod be evicted now.
    pub(super) fn may_evict(plane: ControlPlane<'_>, name: &str) -> Outcome<bool> {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
        let status = plane.request("POST", &format!("pods/{name}/eviction?dryRun=All"), Some(&eviction))?;
        ensure(status["code"] == 201 || status["code"] == 429, || status.to_string())?;
        Ok(status["code"] == 201)
    }

    /// Scrapes what the ServiceMonitor selects, as Prometheus would. That must be each pod once.
    pub(super) fn scrape(&self) -> Outcome {
        let path = format!("/apis/monitoring.coreos.com/v1/namespaces/{NAMESPACE}/servicemonitors/ringmain");
        let (monitor, services) = (self.plane.get(&path)?, self.plane.get("services")?);
        let (selector, endpoint) =
            (&monitor["spec"]["selector"]["matchLabels"], &monitor["spec"]["endpoints"][0]);
        let read = |selector: &Value| secret_value(self.plane, selector);
        let (tls, login) = (&endpoint["tlsConfig"], &endpoint["basicAuth"]);
        let mut options = String::new();
        if tls.is_object() {
            fs::write(self.host.scratch.join("scrape-ca"), read(&tls["ca"]["secret"])?)?;
            options += "--cacert scrape-ca";
        }
        if login.is_object() {
            options += &format!(" --user {}:{}", read(&login["username"])?, read(&login["password"])?);
        }
        let services = items(&services["items"]).iter().filter(|service| selects(selector, service));
        let pods: Vec<&Pod> = services.flat_map(|service| self.kubelet.endpoints(service)).collect();
        ensure(pods.len() == self.kubelet.pods.len(), || format!("{} targets are scraped", pods.len()))?;
        for pod in pods {
            let (address, port) = (&pod.container.address, pod.port(&endpoint["port"]));
            let name = tls["serverName"].as_str().unwrap_or(address);
            let url = format!("{}://{name}:{port}{}", text(&endpoint["scheme"]), text(&endpoint["path"]));
            let metrics =
                self.host.shell("curl -sS --fail $1 --connect-to ::$2: $3", &[&options, address, &url])?;
            ensure(metrics.contains("ringmain_connections"), || format!("{url}: {metrics}"))?;
        }
        Ok(())
    }
}
