//! Records which steps have passed on a commit, so that a run can be resumed.

use std::fs;
use std::io;
use std::path::PathBuf;

use crate::steps::Step;
use crate::workspace::Workspace;

/// A folder with a file for each step whose last run has passed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Results(PathBuf);

impl Results {
    /// Returns the results of the current commit, or `None` if the tree is not exactly a commit.
    pub(crate) fn of_commit(workspace: &Workspace) -> Option<Self> {
        workspace.git(["status", "--porcelain"]).filter(String::is_empty)?;
        Some(Self(workspace.scratch.join("passed").join(workspace.commit()?)))
    }

    pub(crate) fn record(&self, step: &str, has_passed: bool) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        match self.0.join(step) {
            path if has_passed => fs::write(path, ""),
            path if path.exists() => fs::remove_file(path),
            _ => Ok(()),
        }
    }

    /// Splits `plan` into the steps that still have to run and the others. A prerequisite runs again, since its output may have been replaced.
    pub(crate) fn split(&self, plan: &[&'static Step]) -> (Vec<&'static Step>, Vec<&'static Step>) {
        let left = Vec::from_iter(plan.iter().filter(|step| !self.0.join(step.name).exists()));
        plan.iter()
            .partition(|step| left.iter().any(|it| it.name == step.name || it.needs == Some(step.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::find;

    #[test]
    fn a_resumed_run_has_the_steps_that_have_not_passed_and_their_prerequisites() {
        let results =
            Results(std::env::temp_dir().join(format!("ringmain-ci-{}-results", std::process::id())));
        for (step, has_passed) in
            [("format", true), ("build", true), ("sim", true), ("sim", false), ("fuzz", true)]
        {
            results.record(step, has_passed).unwrap();
        }
        let (left, _) =
            results.split(&["format", "rules", "build", "sim", "fuzz"].map(|name| find(name).unwrap()));
        fs::remove_dir_all(results.0).unwrap();
        assert_eq!(Vec::from_iter(left.iter().map(|step| step.name)), ["rules", "build", "sim"]);
    }
}
