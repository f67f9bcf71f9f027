//! Turns a pod's specification into a container: its variables, arguments and volumes.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};
use ringmain_tests::outcome::{Outcome, ensure};
use serde_json::Value;

use super::container::Container;
use super::control_plane::ControlPlane;
use super::{items, text};

/// Returns a pod's ordinal, if it belongs to a StatefulSet.
pub(super) fn index(pod: &Value) -> Option<usize> {
    text(&pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]).parse().ok()
}

pub(super) fn container(plane: ControlPlane<'_>, pod: &Value, address: String) -> Outcome<Container> {
    let (spec, security) = (&pod["spec"]["containers"][0], &pod["spec"]["securityContext"]);
    ensure(spec["command"].is_null() && spec["lifecycle"].is_null(), || format!("unsupported: {spec}"))?;
    let mut container = Container {
        hostname: text(&pod["metadata"]["name"]).to_owned(),
        address,
        user: format!("{}:{}", security["runAsUser"], security["runAsGroup"]),
        program: plane.0.old.clone().filter(|_| text(&spec["image"]).ends_with(":old")),
        ..Container::default()
    };
    for variable in items(&spec["env"]) {
        let (field, key) = (&variable["valueFrom"]["fieldRef"], &variable["valueFrom"]["secretKeyRef"]);
        let label = text(&field["fieldPath"]).strip_prefix("metadata.labels['");
        let value = match label.and_then(|label| label.strip_suffix("']")) {
            Some(label) => text(&pod["metadata"]["labels"][label]).to_owned(),
            None if field["fieldPath"] == "metadata.name" => container.hostname.clone(),
            None if key.is_object() => secret_value(plane, key)?,
            None if variable["valueFrom"].is_null() => expand(text(&variable["value"]), &container.variables),
            None => return Err(format!("unsupported: {variable}").into()),
        };
        container.variables.insert(text(&variable["name"]).to_owned(), value);
    }
    container.arguments =
        items(&spec["args"]).iter().map(|it| expand(text(it), &container.variables)).collect();
    for mount in items(&spec["volumeMounts"]) {
        let volume = items(&pod["spec"]["volumes"]).iter().find(|volume| volume["name"] == mount["name"]);
        let directory = prepare(plane, pod, volume.ok_or("a mount has no volume")?)?;
        container.mounts.push((directory, text(&mount["mountPath"]).to_owned()));
    }
    Ok(container)
}

/// Replaces `$(NAME)` with the variables that are defined so far.
fn expand(value: &str, variables: &BTreeMap<String, String>) -> String {
    variables.iter().fold(value.to_owned(), |value, (name, with)| value.replace(&format!("$({name})"), with))
}

/// Returns the value that a selector with a secret's `name` and a `key` refers to.
pub(super) fn secret_value(plane: ControlPlane<'_>, selector: &Value) -> Outcome<String> {
    let secret = plane.get(&format!("secrets/{}", text(&selector["name"])))?;
    decode(&secret["data"][text(&selector["key"])]).map_err(|error| format!("{selector}: {error}").into())
}

fn decode(value: &Value) -> Outcome<String> {
    Ok(String::from_utf8(BASE64_STANDARD.decode(value.as_str().ok_or("a secret lacks a key")?)?)?)
}

/// Returns the UID of a volume's claim, unless that is missing or being deleted.
pub(super) fn claim(plane: ControlPlane<'_>, volume: &Value) -> Outcome<Option<String>> {
    let name = text(&volume["persistentVolumeClaim"]["claimName"]);
    let metadata = &plane.get(&format!("persistentvolumeclaims/{name}"))?["metadata"];
    Ok(metadata["uid"].as_str().filter(|_| metadata["deletionTimestamp"].is_null()).map(str::to_owned))
}

/// Returns the directory of a volume. Its files belong to root and the pod's `fsGroup`.
fn prepare(plane: ControlPlane<'_>, pod: &Value, volume: &Value) -> Outcome<PathBuf> {
    let group = pod["spec"]["securityContext"]["fsGroup"].as_u64().unwrap_or_default() as u32;
    if volume["persistentVolumeClaim"].is_object() {
        return plane.0.volume(&claim(plane, volume)?.ok_or("a claim is gone")?, &format!("0:{group}"));
    }
    let (files, sources) = match &volume["projected"] {
        Value::Null => (&volume["secret"], std::slice::from_ref(volume)),
        projected => (projected, items(&projected["sources"])),
    };
    let mode = files["defaultMode"].as_u64().ok_or_else(|| format!("unsupported: {volume}"))? as u32;
    let directory =
        plane.0.scratch.join(format!("{}-{}", text(&pod["metadata"]["uid"]), text(&volume["name"])));
    fs::create_dir(&directory)?;
    for source in sources.iter().map(|source| &source["secret"]) {
        let name = source["secretName"].as_str().unwrap_or(text(&source["name"]));
        let secret = plane.get(&format!("secrets/{name}"))?;
        let Some(data) = secret["data"].as_object() else {
            ensure(source["optional"] == true, || format!("there is no secret {name}"))?;
            continue;
        };
        let paths: Vec<(&str, &str)> = match items(&source["items"]) {
            [] => data.keys().map(|key| (key.as_str(), key.as_str())).collect(),
            chosen => chosen.iter().map(|item| (text(&item["key"]), text(&item["path"]))).collect(),
        };
        for (key, path) in paths {
            let path = directory.join(path);
            fs::write(&path, decode(&secret["data"][key])?)?;
            chown(&path, None, Some(group))?;
            fs::set_permissions(&path, Permissions::from_mode(mode))?;
        }
    }
    Ok(directory)
}
