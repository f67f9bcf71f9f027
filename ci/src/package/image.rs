//! The container image, made without a container engine: an OCI image layout in a tar file.
//!
//! Each architecture's file also has the `manifest.json` that `docker load` needs with Docker's classic image store. That store cannot hold
//! an index of several architectures, so the index is a file of its own, for registries.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use serde_json::{Value, json};

use super::binary::Payload;
use super::tools::{copy, entries, gzip, normalize, output, read, run, set_mode, tar, write};
use super::{Release, VERSION, dockerfile};

/// The id of the user that owns the data directory.
pub(super) const USER: u32 = 10_001;
const DATA: &str = "var/lib/ringmain";
/// Mozilla's CAs. The host's bundle in `/etc/ssl` may also contain private ones.
const AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// Writes an image for each payload, and an index if there are several.
pub(super) fn pack(release: &Release, payloads: &[Payload]) -> io::Result<()> {
    let settings = dockerfile::configuration(&read(&release.root.join("Dockerfile"))?)
        .map_err(|error| io::Error::other(format!("Dockerfile: {error}")))?;
    let epoch = format!("--date=@{}", release.epoch);
    let created = output(Command::new("date").args(["--utc", &epoch, "+%FT%TZ"]))?.trim().to_owned();
    let combined = release.staging.join("oci");
    let mut manifests = Vec::new();
    for payload in payloads {
        let (name, layout) = (payload.architecture.name, payload.staging.join("oci"));
        // The Dockerfile unpacks this file.
        let layer = payload.staging.join("layer.tar");
        write_layer(release, payload, &layer)?;
        let config = json!({
            "created": created, "architecture": name, "os": "linux", "config": settings,
            "rootfs": {"type": "layers", "diff_ids": [digest(&layer)?]},
            "history": [{"created": created, "created_by": "cargo packages"}],
        });
        let config = add_document(&layout, CONFIG, &config)?;
        run(gzip().arg("--keep").arg(&layer))?;
        let layer = add_blob(&layout, LAYER, &layer.with_extension("tar.gz"))?;
        let tags = [format!("ringmain:{VERSION}")];
        let docker = json!([{"Config": blob_path(&config), "RepoTags": tags, "Layers": [blob_path(&layer)]}]);
        write(&layout.join("manifest.json"), docker.to_string())?;
        let manifest = json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer],
            "annotations": {"org.opencontainers.image.version": VERSION},
        });
        let mut manifest = add_document(&layout, MANIFEST, &manifest)?;
        manifest["platform"] = json!({"architecture": name, "os": "linux"});
        write_archive(
            release,
            &layout,
            manifest.clone(),
            &format!("ringmain-{VERSION}-linux-{name}.oci.tar"),
        )?;
        copy(&layout.join("blobs"), &combined.join("blobs"))?;
        manifests.push(manifest);
    }
    if manifests.len() > 1 {
        let index = add_document(&combined, INDEX, &index(&manifests))?;
        write_archive(release, &combined, index, &format!("ringmain-{VERSION}.oci.tar"))?;
    }
    Ok(())
}

/// Writes the image's whole file system to the tar file `layer`.
fn write_layer(release: &Release, payload: &Payload, layer: &Path) -> io::Result<()> {
    let tree = payload.staging.join("image");
    copy(&release.root.join("packaging/image"), &tree)?;
    for path in ["bin", "share/doc"] {
        copy(&payload.prefix.join(path), &tree.join("usr/local").join(path))?;
    }
    let authorities =
        entries(Path::new(AUTHORITIES))?.iter().map(|file| read(file)).collect::<io::Result<Vec<_>>>()?;
    write(&tree.join("etc/ssl/certs/ca-certificates.crt"), authorities.join("\n"))?;
    let license = tree.join("usr/local/share/doc/ringmain/licenses/ca-certificates.txt");
    copy(Path::new("/usr/share/doc/ca-certificates/copyright"), &license)?;
    fs::create_dir_all(tree.join(DATA))?;
    fs::create_dir_all(tree.join("tmp"))?;
    normalize(&tree, release.epoch)?;
    set_mode(&tree.join("tmp"), 0o1777)?;
    // OpenShift runs containers as an arbitrary user in group 0.
    set_mode(&tree.join(DATA), 0o770)?;
    run(tar(layer, &tree, 0).args(["--create", "--exclude", DATA, "etc", "tmp", "usr", "var"]))?;
    run(tar(layer, &tree, USER).args(["--append", DATA]))
}

/// Completes `layout` with `image` as its only image, and packs it.
fn write_archive(release: &Release, layout: &Path, mut image: Value, name: &str) -> io::Result<()> {
    image["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/ringmain:{VERSION}"),
        "org.opencontainers.image.ref.name": VERSION,
    });
    write(&layout.join("index.json"), index(&[image]).to_string())?;
    write(&layout.join("oci-layout"), json!({"imageLayoutVersion": "1.0.0"}).to_string())?;
    normalize(layout, release.epoch)?;
    let members = entries(layout)?;
    let members = members.iter().filter_map(|path| path.file_name());
    run(tar(&release.out.join(name), layout, 0).arg("--create").args(members))
}

fn index(manifests: &[Value]) -> Value {
    json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests})
}

fn add_document(layout: &Path, media_type: &str, document: &Value) -> io::Result<Value> {
    let file = layout.join("document.json");
    write(&file, document.to_string())?;
    add_blob(layout, media_type, &file)
}

/// Moves `file` into the layout, and returns its descriptor.
fn add_blob(layout: &Path, media_type: &str, file: &Path) -> io::Result<Value> {
    let descriptor =
        json!({"mediaType": media_type, "digest": digest(file)?, "size": fs::metadata(file)?.len()});
    fs::create_dir_all(layout.join("blobs/sha256"))?;
    fs::rename(file, layout.join(blob_path(&descriptor)))?;
    Ok(descriptor)
}

fn blob_path(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

fn digest(file: &Path) -> io::Result<String> {
    let line = output(Command::new("sha256sum").stdin(fs::File::open(file)?))?;
    Ok(format!("sha256:{}", line.split(' ').next().unwrap_or_default()))
}
