//! Runs the README's first commands verbatim with io_uring blocked, as in a container.

use super::error::CommandsError;
use super::workspace::Workspace;
use super::{confined, shell};
use crate::crash::directory::free_address;

const README: &str = include_str!("../../../README.md");
/// The start of the block that serves, produces and consumes.
const BLOCK: &str = "```sh run\nringmain serve ";
/// The records that the block produces, as printed when consumed.
const RECORDS: [&str; 3] = ["customer-1=tea", "customer-2=coffee", "customer-1=cake"];

/// Runs the commands and returns the broker's ready message.
///
/// # Errors
/// Fails if a command fails or a record does not come back.
pub fn run() -> Result<String, CommandsError> {
    let workspace = Workspace::make()?;
    let address =
        free_address().map_err(|error| CommandsError::broken(format!("no port for a broker: {error}")))?;
    let position_of_broker = [
        ("RINGMAIN_BROKER", address.to_string()),
        ("RINGMAIN_LISTEN__NATIVE", address.to_string()),
        ("RINGMAIN_LISTEN__KAFKA", "off".to_owned()),
        ("RINGMAIN_LISTEN__HTTP", "off".to_owned()),
    ];
    let line = format!("{} --io-uring-error 1 bash -m -e -o pipefail", confined::NAME);
    let said = shell::run(&workspace, &position_of_broker, &line, commands(README)?.as_bytes().to_vec())?;
    let (stdout, stderr) = (String::from_utf8_lossy(&said.stdout), String::from_utf8_lossy(&said.stderr));
    let ready = stdout.lines().find(|line| line.starts_with("ready "));
    let has_all = RECORDS.iter().all(|record| stdout.lines().any(|line| line.ends_with(record)));
    match ready.filter(|ready| said.exit == 0 && has_all && ready.contains(" driver=epoll ")) {
        Some(ready) => Ok(ready.to_owned()),
        None => Err(CommandsError::broken(format!(
            "in a container the README's commands ended with {}, and said {stdout}{stderr}",
            said.exit
        ))),
    }
}

/// The lines of the block.
fn commands(readme: &str) -> Result<&str, CommandsError> {
    let block = readme.find(BLOCK).and_then(|begin| readme[begin..].split("```").nth(1));
    let lines = block.and_then(|block| block.split_once('\n')).map(|(_, lines)| lines);
    lines.ok_or_else(|| CommandsError::broken("the README no longer serves, produces and consumes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_serves_produces_and_consumes() {
        let lines = commands(README).unwrap();
        let wanted = ["ringmain serve ", "ringmain topic produce ", "ringmain topic consume ", "kill %1"];
        assert!(wanted.iter().all(|command| lines.contains(command)), "{lines}");
        assert!(commands("text").is_err());
    }
}
