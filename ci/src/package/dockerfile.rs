//! Reads the image's configuration from the last stage of the `Dockerfile`, so that both ways to build the image have one source.

use serde_json::{Value, json};

/// The only instruction of the last stage that may add files. It copies the layer that `cargo packages` has made.
const COPY: &str = "--from=build /rootfs/ /";

/// Returns the `config` object of an OCI image configuration. Rejects every instruction that it cannot reproduce.
pub(super) fn configuration(dockerfile: &str) -> Result<Value, String> {
    let (_, stage) = dockerfile.split_once("\nFROM scratch\n").ok_or("no stage is FROM scratch")?;
    let mut config = json!({});
    for line in stage.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        apply(&mut config, line).ok_or_else(|| format!("cargo packages does not support `{line}`"))?;
    }
    Ok(config)
}

fn apply(config: &mut Value, line: &str) -> Option<()> {
    let list = |text: &str| serde_json::from_str::<Vec<String>>(text).ok();
    let (instruction, rest) = line.split_once(' ').filter(|_| !line.contains(['$', '\\']))?;
    match instruction {
        "COPY" if rest == COPY => {}
        "USER" => config["User"] = json!(rest),
        "WORKDIR" => config["WorkingDir"] = json!(rest),
        "ENTRYPOINT" => config["Entrypoint"] = json!(list(rest)?),
        "CMD" => config["Cmd"] = json!(list(rest)?),
        "ENV" if config["Env"].is_null() && !rest.contains('"') => {
            config["Env"] =
                rest.split(' ').map(|pair| pair.contains('=').then_some(pair)).collect::<Option<_>>()?;
        }
        "VOLUME" => list(rest)?.iter().for_each(|path| config["Volumes"][path] = json!({})),
        "EXPOSE" => {
            for port in rest.split(' ') {
                config["ExposedPorts"][format!("{}/tcp", port.parse::<u16>().ok()?)] = json!({});
            }
        }
        "LABEL" => {
            let (name, value) = rest.split_once('=')?;
            config["Labels"][name] = json!(serde_json::from_str::<String>(value).ok()?);
        }
        // Docker's extension of the OCI configuration.
        "HEALTHCHECK" => {
            let (options, command) = rest.split_once(" CMD ")?;
            config["Healthcheck"]["Test"] = json!([vec!["CMD".to_owned()], list(command)?].concat());
            for option in options.split(' ') {
                let (name, seconds) = option.strip_suffix('s')?.split_once('=')?;
                let field = match name {
                    "--interval" => "Interval",
                    "--timeout" => "Timeout",
                    "--start-period" => "StartPeriod",
                    _ => return None,
                };
                config["Healthcheck"][field] = json!(seconds.parse::<u64>().ok()? * 1_000_000_000);
            }
        }
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCKERFILE: &str = include_str!("../../../Dockerfile");

    #[test]
    fn the_image_runs_a_broker_as_an_ordinary_user() {
        let config = configuration(DOCKERFILE).unwrap();
        assert_eq!(config["User"], format!("{0}:{0}", crate::package::image::USER));
        assert_eq!([&config["Entrypoint"], &config["Cmd"]], [&json!(["ringmain"]), &json!(["serve"])]);
        assert_eq!(config["ExposedPorts"], json!({"7092/tcp": {}, "8080/tcp": {}, "9092/tcp": {}}));
        assert_eq!(config["Volumes"], json!({"/var/lib/ringmain": {}}));
        assert_eq!(config["Healthcheck"]["Test"], json!(["CMD", "ringmain", "cluster", "health", "--ready"]));
    }

    #[test]
    fn an_instruction_that_would_make_the_images_differ_is_rejected() {
        for line in ["COPY a /a", "RUN true", "CMD serve", "USER $USER", "ENV A=b", "EXPOSE 53/udp"] {
            let error = configuration(&format!("{DOCKERFILE}{line}\n")).unwrap_err();
            assert!(error.contains(line), "{error}");
        }
    }

    #[test]
    fn containers_build_with_the_pinned_compiler() {
        let toolchain: toml::Table = include_str!("../../../rust-toolchain.toml").parse().unwrap();
        let image = format!("rust:{}-bookworm", toolchain["toolchain"]["channel"].as_str().unwrap());
        assert!(DOCKERFILE.contains(&image));
        assert!(include_str!("../../../.github/workflows/release.yml").contains(&image));
    }

    #[test]
    fn the_release_is_trained_with_io_uring() {
        let workflow = include_str!("../../../.github/workflows/release.yml");
        assert!(workflow.contains("options: --security-opt seccomp=unconfined"));
        let training = include_str!("../../../bench/scripts/train.py");
        let clusters: Vec<_> = training.lines().filter(|line| line.contains("--shards")).collect();
        assert!(clusters.iter().all(|flags| flags.contains("--driver")), "{clusters:?}");
        assert!(clusters.iter().any(|flags| flags.contains("--driver uring")), "{clusters:?}");
    }
}
