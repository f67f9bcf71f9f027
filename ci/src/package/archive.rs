//! The `.tar.gz`: one folder whose `bin/` and `share/` can be copied to `/usr/local`.

use std::io;

use super::binary::Payload;
use super::tools::{copy, gzip, normalize, run, tar};
use super::{Release, VERSION};

/// Writes the archive.
pub(super) fn pack(release: &Release, payload: &Payload) -> io::Result<()> {
    let name = format!("ringmain-{VERSION}-linux-{}", payload.architecture.name);
    let tree = payload.staging.join(&name);
    copy(&payload.prefix, &tree)?;
    // The README links to the others.
    for document in ["README.md", "LICENSE", "CHANGELOG.md", "docs"] {
        copy(&release.root.join(document), &tree.join(document))?;
    }
    for unit in ["ringmain.service", "ringmain@.service"] {
        copy(&release.root.join("packaging/debian").join(unit), &tree.join(unit))?;
    }
    normalize(&tree, release.epoch)?;
    let file = release.out.join(format!("{name}.tar"));
    run(tar(&file, &payload.staging, 0).args(["--create", &name]))?;
    run(gzip().arg(file))
}
