//! Runs etcd, the Kubernetes API server and the controllers that the chart needs, on the scenario's own loopback interface.

use std::fs;
use std::process::Command;

use ringmain_tests::outcome::{Outcome, ensure, ensure_eventually};
use serde_json::{Value, json};

use super::host::Host;
use super::output;

/// The release's namespace. It enforces the restricted Pod Security Standard.
pub(super) const NAMESPACE: &str = "brokers";
const SERVER: &str = "https://127.0.0.1:6443";
const TOKEN: &str = "only-for-this-test";

const PROGRAMS: [&str; 3] = [
    "etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
     --listen-peer-urls http://127.0.0.1:2380",
    "kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 10.123.0.1 \
     --endpoint-reconciler-type none --service-cluster-ip-range 10.124.0.0/24 --token-auth-file tokens \
     --tls-cert-file api/node.pem --tls-private-key-file api/node.key --service-account-issuer https://127.0.0.1:6443 \
     --service-account-key-file api/node.pem --service-account-signing-key-file api/node.key",
    "kube-controller-manager --kubeconfig kubeconfig --secure-port 0 --leader-elect=false \
     --controllers statefulset,job,disruption,garbagecollector,serviceaccount,pvc-protection",
];

/// The control plane. Its processes end with the PID namespace.
#[derive(Clone, Copy)]
pub(super) struct ControlPlane<'a>(pub(super) &'a Host);

impl<'a> ControlPlane<'a> {
    pub(super) fn start(host: &'a Host) -> Outcome<Self> {
        output(&mut host.tool("ringmain generate certificates --out api --names 127.0.0.1"))?;
        fs::write(host.scratch.join("tokens"), format!("{TOKEN},admin,admin,system:masters\n"))?;
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": "api/ca.pem"}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
        });
        fs::write(host.scratch.join("kubeconfig"), config.to_string())?;
        let plane = Self(host);
        let [etcd, server, controllers] = PROGRAMS;
        let start = |line| -> Outcome {
            host.tool(line).stderr(host.log("control-plane")?).spawn()?;
            Ok(())
        };
        start(etcd)?;
        start(server)?;
        ensure_eventually("the API server", || {
            Ok(plane.curl("GET", "/readyz", None).is_ok_and(|body| body == "ok"))
        })?;
        start(controllers)?;
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        plane.create("/api/v1/namespaces", &json!({"metadata": {"name": NAMESPACE, "labels": labels}}))?;
        ensure_eventually("the controllers", || {
            Ok(plane.get("serviceaccounts/default")?["kind"] != "Status")
        })?;
        Ok(plane)
    }

    /// Returns a command for `helm` or `kubectl`.
    pub(super) fn client(self, line: &str) -> Command {
        let mut command = self.0.tool(line);
        command.args(["--kubeconfig", "kubeconfig"]);
        command
    }

    pub(super) fn kubectl(self, arguments: &str) -> Outcome<String> {
        output(&mut self.client(&format!("kubectl {arguments}")))
    }

    pub(super) fn get(self, path: &str) -> Outcome<Value> {
        self.request("GET", path, None)
    }

    pub(super) fn create(self, path: &str, object: &Value) -> Outcome {
        let response = self.request("POST", path, Some(object))?;
        ensure(response["status"] != "Failure", || format!("{path}: {response}"))
    }

    /// Sends a request. A relative path names a core resource in the namespace. If the request is rejected, the result is a `Status`.
    pub(super) fn request(self, method: &str, path: &str, body: Option<&Value>) -> Outcome<Value> {
        let prefix =
            if path.starts_with('/') { String::new() } else { format!("/api/v1/namespaces/{NAMESPACE}/") };
        Ok(serde_json::from_str(&self.curl(method, &format!("{prefix}{path}"), body)?)?)
    }

    fn curl(self, method: &str, path: &str, body: Option<&Value>) -> Outcome<String> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--cacert", "api/ca.pem", "--oauth2-bearer", TOKEN]);
        if let Some(body) = body {
            let kind = if method == "PATCH" { "merge-patch+json" } else { "json" };
            curl.args([
                "--header",
                &format!("Content-Type: application/{kind}"),
                "--data",
                &body.to_string(),
            ]);
        }
        output(curl.args(["--request", method, &format!("{SERVER}{path}")]).current_dir(&self.0.scratch))
    }
}
