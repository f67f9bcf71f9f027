//! Installs clients from their usual registries into a cache folder that later runs reuse.

use std::env;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::error::InteropError;

/// A unit of installation.
#[derive(Debug)]
pub struct Package {
    /// Its folder.
    pub name: &'static str,
    /// A file in its folder that must exist for it to count as installed.
    has: &'static str,
    /// The files in `tests/interop/` that define the package. It is reinstalled when one changes.
    made_of: &'static [&'static str],
    /// Shell commands that install the package into their working directory. `$sources` is `tests/interop`, and `$packages` contains all
    /// packages.
    script: &'static str,
}

/// Path of the axe-core script within its package folder.
const AXE_SCRIPT: &str = "node_modules/axe-core/axe.min.js";

/// Path of the MinIO server within its package folder.
const MINIO_PROGRAM: &str = "env/bin/minio";

/// Marker file that records which files a package was installed from. It is written only on success.
const INSTALLED: &str = "installed";

impl Package {
    /// The Python clients.
    pub const PYTHON: Self = Self {
        name: "python",
        has: "bin/python",
        made_of: &["python/requirements.txt"],
        script: "python3 -m venv . && bin/pip install --quiet --no-deps --requirement \"$sources/python/requirements.txt\"",
    };
    /// Tests an HTTP API against its OpenAPI description.
    pub const SCHEMATHESIS: Self = Self {
        name: "schemathesis",
        has: "bin/schemathesis",
        made_of: &["http/requirements.txt"],
        script: "python3 -m venv . && bin/pip install --quiet --no-deps --requirement \"$sources/http/requirements.txt\"",
    };
    /// KafkaJS.
    pub const JAVASCRIPT: Self = Self {
        name: "javascript",
        has: "node_modules/kafkajs",
        made_of: &["javascript/package.json", "javascript/package-lock.json"],
        script: "cp \"$sources\"/javascript/package*.json . && npm ci --no-audit --no-fund --loglevel=error",
    };
    /// An OpenID Connect provider.
    const PROVIDER: Self = Self {
        name: "provider",
        has: "provider.js",
        made_of: &["provider/package.json", "provider/package-lock.json", "provider/provider.js"],
        script: "cp \"$sources\"/provider/* . && npm ci --no-audit --no-fund --loglevel=error",
    };
    const KEYCLOAK: Self = Self {
        name: "keycloak",
        has: "bin/kc.sh",
        made_of: &["keycloak/artifact.txt", "keycloak/shop-realm.json"],
        script: "mvn --quiet --batch-mode dependency:copy -Dartifact=\"$(cat \"$sources/keycloak/artifact.txt\")\" -DoutputDirectory=.
            tar --extract --strip-components=1 --file ./*.tar.gz && rm ./*.tar.gz
            mkdir -p data/import && cp \"$sources/keycloak/shop-realm.json\" data/import",
    };
    const AZURITE: Self = Self {
        name: "azurite",
        has: "start.js",
        made_of: &["azurite/package.json", "azurite/package-lock.json", "azurite/start.js"],
        script: "cp \"$sources\"/azurite/* . && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error",
    };
    const AXE: Self = Self {
        name: "axe",
        has: AXE_SCRIPT,
        made_of: &["axe/package.json", "axe/package-lock.json"],
        script: "cp \"$sources\"/axe/package*.json . && npm ci --no-audit --no-fund --loglevel=error",
    };
    /// The test client of franz-go.
    pub const FRANZ_GO: Self = Self {
        name: "franz-go",
        has: "client",
        made_of: &["go/go.mod", "go/go.sum", "go/lines/lines.go", "go/franz-go/main.go"],
        script: "out=$PWD && cd \"$sources/go\" && go build -o \"$out/client\" ./franz-go",
    };
    /// A transactional copier with franz-go.
    pub const FRANZ_GO_COPIER: Self = Self {
        name: "franz-go-copier",
        has: "copier",
        made_of: &["go/go.mod", "go/go.sum", "go/franz-go-copier/main.go"],
        script: "out=$PWD && cd \"$sources/go\" && go build -o \"$out/copier\" ./franz-go-copier",
    };
    /// A worker of a queue with franz-go.
    pub const FRANZ_GO_WORKER: Self = Self {
        name: "franz-go-worker",
        has: "worker",
        made_of: &["go/go.mod", "go/go.sum", "go/franz-go-worker/main.go"],
        script: "out=$PWD && cd \"$sources/go\" && go build -o \"$out/worker\" ./franz-go-worker",
    };
    const PORCUPINE: Self = Self {
        name: "porcupine",
        has: "check",
        made_of: &["porcupine/go.mod", "porcupine/go.sum", "porcupine/main.go"],
        script: "out=$PWD && cd \"$sources/porcupine\" && go build -o \"$out/check\" .",
    };
    /// A worker of a queue with Kafka's client.
    pub const JAVA_WORKER: Self = Self {
        name: "java-worker",
        has: "QueueWorker.class",
        made_of: &["java/QueueWorker.java"],
        script: "javac -cp \"$packages/kafka-4.3.1/lib/*\" -d . \"$sources/java/QueueWorker.java\"",
    };
    /// franz-go's own integration tests.
    pub const FRANZ_GO_TESTS: Self = Self {
        name: "franz-go-tests",
        has: "tests",
        made_of: &["go/go.mod", "go/go.sum"],
        script: "out=$PWD && cd \"$sources/go\" && go test -c -vet=off -o \"$out/tests\" github.com/twmb/franz-go/pkg/kgo",
    };
    /// Includes a prebuilt librdkafka. Linking it needs a C compiler.
    pub const CONFLUENT_GO: Self = Self {
        name: "confluent-go",
        has: "client",
        made_of: &["go/go.mod", "go/go.sum", "go/lines/lines.go", "go/confluent/main.go"],
        script: "out=$PWD && cd \"$sources/go\" && go build -o \"$out/client\" ./confluent",
    };
    /// Kafka itself, its client and its tools; the benchmarks install it the same way.
    pub const KAFKA: Self = Self {
        name: "kafka-4.3.1",
        has: "lib",
        made_of: &["../../bench/peers/kafka.sh"],
        // The script recreates the folder, and Maven does not start in a deleted directory.
        script: "cd .. && RINGMAIN_BENCH_CACHE=$packages \"$sources/../../bench/peers/kafka.sh\" install",
    };
    /// The test client with Kafka's client.
    pub const JAVA: Self = Self {
        name: "java",
        has: "Client.class",
        made_of: &["java/Client.java"],
        script: "javac -cp \"$packages/kafka-4.3.1/lib/*\" -d . \"$sources/java/Client.java\"",
    };
    /// Frameworks built on Kafka's client, with a test program of ours.
    pub const FRAMEWORKS: Self = Self {
        name: "frameworks",
        has: "WordCount.class",
        made_of: &["java/pom.xml", "java/WordCount.java"],
        script: "mvn --quiet --batch-mode --file \"$sources/java/pom.xml\" dependency:copy-dependencies \
                -DincludeScope=runtime -DoutputDirectory=\"$PWD/lib\"
            javac -cp 'lib/*' -d . \"$sources/java/WordCount.java\"",
    };
    /// The smoke test of Kafka Streams.
    pub const SMOKE: Self = Self {
        name: "smoke",
        has: "Smoke.class",
        made_of: &["java/smoke/pom.xml", "java/smoke/Smoke.java"],
        script:
            "mvn --quiet --batch-mode --file \"$sources/java/smoke/pom.xml\" dependency:copy-dependencies \
                -DincludeScope=runtime -DoutputDirectory=\"$PWD/lib\"
            javac -cp 'lib/*' -d . \"$sources/java/smoke/Smoke.java\"",
    };
    const MIRROR_MAKER: Self = Self {
        name: "mirror-maker",
        has: "lib",
        made_of: &["java/mirror-maker/pom.xml"],
        script: "mvn --quiet --batch-mode --file \"$sources/java/mirror-maker/pom.xml\" dependency:copy-dependencies \
                -DincludeScope=runtime -DoutputDirectory=\"$PWD/lib\"",
    };
    /// OpenTelemetry's agent for Java, and a producer for it.
    pub const AGENT: Self = Self {
        name: "agent",
        has: "Order.class",
        made_of: &["java/agent/pom.xml", "java/agent/Order.java"],
        script:
            "mvn --quiet --batch-mode --file \"$sources/java/agent/pom.xml\" dependency:copy-dependencies \
                -Dmdep.stripVersion -DoutputDirectory=\"$PWD\"
            javac -cp \"$packages/kafka-4.3.1/lib/*\" -d . \"$sources/java/agent/Order.java\"",
    };
    /// The span receiver of the OpenTelemetry Collector. It is built without optimisation to save time.
    pub const COLLECTOR: Self = Self {
        name: "collector",
        has: "collector",
        made_of: &["collector/go.mod", "collector/go.sum", "collector/main.go"],
        script: "out=$PWD && cd \"$sources/collector\" && go build -gcflags='all=-N -l' -o \"$out/collector\" .",
    };
    /// kcat, from the system.
    pub const KCAT: Self = Self {
        name: "kcat",
        has: "kcat",
        made_of: &[],
        script:
            "command -v kcat >/dev/null || { apt-get update --quiet && apt-get install --quiet --yes kcat; }
            ln -s \"$(command -v kcat)\" kcat",
    };
    /// An S3 server, from conda-forge.
    const MINIO: Self = Self {
        name: "minio",
        has: MINIO_PROGRAM,
        made_of: &["minio/packages.txt"],
        script: "micromamba create --quiet --yes --prefix \"$PWD/env\" --override-channels --channel conda-forge \
                --file \"$sources/minio/packages.txt\"",
    };
    /// Helm, Compose and the Kubernetes control plane, from conda-forge.
    const DEPLOY: Self = Self {
        name: "deploy",
        has: "env/bin/helm",
        made_of: &["deploy/packages.txt"],
        script: "micromamba create --quiet --yes --prefix \"$PWD/env\" --override-channels --channel conda-forge \
                --file \"$sources/deploy/packages.txt\"",
    };

    /// Installs the package into `packages`, unless it is already installed.
    pub fn install(&self, packages: &Path) -> Result<(), InteropError> {
        let folder = packages.join(self.name);
        let made_of = self.made_of.iter().map(|file| fs::read_to_string(sources().join(file)));
        let made_of: String =
            made_of.collect::<Result<_, _>>().map_err(InteropError::io("reading what to install"))?;
        let stamp = folder.join(INSTALLED);
        let is_there = || {
            folder.join(self.has).exists()
                && fs::read_to_string(&stamp).is_ok_and(|installed| installed == made_of)
        };
        // With concurrent runs, one installs while the others wait.
        let _lock = lock(packages).map_err(InteropError::io("locking the folder for clients"))?;
        if is_there() {
            return Ok(());
        }
        eprintln!("installing {} into {}", self.name, folder.display());
        if folder.exists() {
            fs::remove_dir_all(&folder).map_err(InteropError::io("removing an old installation"))?;
        }
        fs::create_dir_all(&folder).map_err(InteropError::io("making a folder for a client"))?;
        let done = Command::new("bash")
            .args(["-euo", "pipefail", "-c", self.script])
            .current_dir(&folder)
            .env("sources", sources())
            .env("packages", packages)
            .output()
            .map_err(InteropError::io("starting a shell"))?;
        if !done.status.success() {
            let said = if done.stderr.is_empty() { &done.stdout } else { &done.stderr };
            let problem = String::from_utf8_lossy(said).trim().to_owned();
            return Err(InteropError::Install { what: self.name, problem });
        }
        fs::write(&stamp, made_of).map_err(InteropError::io("noting what is installed"))
    }
}

/// Returns the script of axe-core, an accessibility checker, and installs it first if necessary.
///
/// # Errors
/// Returns an error if it cannot be installed or read.
pub fn axe() -> Result<String, InteropError> {
    let packages = packages()?;
    Package::AXE.install(&packages)?;
    let script = packages.join(Package::AXE.name).join(AXE_SCRIPT);
    fs::read_to_string(script).map_err(InteropError::io("reading axe-core"))
}

/// Returns the script of the identity provider, and installs it first if necessary.
pub(super) fn provider() -> Result<PathBuf, InteropError> {
    let packages = packages()?;
    Package::PROVIDER.install(&packages)?;
    Ok(packages.join(Package::PROVIDER.name).join(Package::PROVIDER.has))
}

/// Returns the script that starts Keycloak, and installs it first if necessary.
pub fn keycloak() -> Result<PathBuf, InteropError> {
    let packages = packages()?;
    Package::KEYCLOAK.install(&packages)?;
    Ok(packages.join(Package::KEYCLOAK.name).join(Package::KEYCLOAK.has))
}

/// Returns the path of the script that starts Azurite, and installs it first if necessary.
pub(crate) fn azurite() -> Result<PathBuf, InteropError> {
    let packages = packages()?;
    Package::AZURITE.install(&packages)?;
    Ok(packages.join(Package::AZURITE.name).join(Package::AZURITE.has))
}

/// Returns the path of the linearizability checker, and installs it first if necessary.
pub fn porcupine() -> Result<PathBuf, InteropError> {
    let packages = packages()?;
    Package::PORCUPINE.install(&packages)?;
    Ok(packages.join(Package::PORCUPINE.name).join(Package::PORCUPINE.has))
}

/// Returns the path of the MinIO server, and installs it first if necessary.
pub(crate) fn minio() -> Result<PathBuf, InteropError> {
    let packages = packages()?;
    Package::MINIO.install(&packages)?;
    Ok(packages.join(Package::MINIO.name).join(MINIO_PROGRAM))
}

/// Returns the directory with Helm, Compose and the Kubernetes programs, and installs them and kcat first if necessary.
pub fn deploy_tools() -> Result<PathBuf, InteropError> {
    let packages = packages()?;
    Package::KCAT.install(&packages)?;
    Package::DEPLOY.install(&packages)?;
    Ok(packages.join(Package::DEPLOY.name).join("env/bin"))
}

/// Installs Kafka and MirrorMaker 2 if necessary. Returns the directory for packages, and the class path of each.
pub fn kafka_packages() -> Result<(PathBuf, [PathBuf; 2]), InteropError> {
    let packages = packages()?;
    let [kafka, mirror_maker] = [Package::KAFKA, Package::MIRROR_MAKER]
        .map(|package| package.install(&packages).map(|()| packages.join(package.name).join("lib/*")));
    Ok((packages, [kafka?, mirror_maker?]))
}

fn lock(packages: &Path) -> io::Result<File> {
    fs::create_dir_all(packages)?;
    let file = File::options().create(true).append(true).open(packages.join("lock"))?;
    file.lock()?;
    Ok(file)
}

/// Returns the directory with the sources of the clients' programs.
pub fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("interop")
}

/// Returns the directory for packages: `RINGMAIN_INTEROP_CACHE` if set, otherwise one in the user's cache directory.
pub fn packages() -> Result<PathBuf, InteropError> {
    let folder = |variable| env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from);
    folder("RINGMAIN_INTEROP_CACHE")
        .or_else(|| folder("XDG_CACHE_HOME").map(|caches| caches.join("ringmain-interop")))
        .or_else(|| folder("HOME").map(|home| home.join(".cache/ringmain-interop")))
        .ok_or_else(|| InteropError::Install {
            what: "clients",
            problem: "neither RINGMAIN_INTEROP_CACHE nor HOME says where".to_owned(),
        })
}
