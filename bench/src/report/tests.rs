//! Tests the report's content, using the fixture documents of every kind.

use super::*;
use crate::result::{Content, Run};

fn documents() -> Vec<Document> {
    let kept = [
        include_str!("../../tests/fixtures/result-comparison.json"),
        include_str!("../../tests/fixtures/result-run.json"),
        include_str!("../../tests/fixtures/result-sweep.json"),
    ];
    kept.map(|text| Document::parse(text.as_bytes()).expect("a result")).into()
}

fn run() -> Run {
    match documents().swap_remove(1).content {
        Content::Run(run) => *run,
        other => panic!("another kind: {other:?}"),
    }
}

fn page_of(run: Run) -> String {
    render(&[Document::new(Content::Run(Box::new(run)))]).expect("a report").html
}

/// Returns the names of all elements, in order. Panics on a closing tag that has no matching opening tag.
fn elements(markup: &str) -> Vec<&str> {
    const WITHOUT_CONTENT: [&str; 3] = ["!doctype", "meta", "link"];
    let (mut all, mut open, mut rest) = (Vec::new(), Vec::new(), markup);
    while let Some((_, tag)) = rest.split_once('<') {
        let (tag, behind) = tag.split_once('>').expect("a tag ends");
        rest = behind;
        if let Some(name) = tag.strip_prefix('/') {
            assert_eq!(
                open.pop(),
                Some(name),
                "closed before {:?}",
                rest.chars().take(60).collect::<String>()
            );
            continue;
        }
        let name = tag.split([' ', '/']).next().expect("a tag has a name");
        all.push(name);
        if !tag.ends_with('/') && !WITHOUT_CONTENT.contains(&name) {
            open.push(name);
        }
        if name == "script" || name == "style" {
            rest = &rest[rest.find("</").expect("it ends")..];
        }
    }
    assert_eq!(open, Vec::<&str>::new(), "left open");
    all
}

#[test]
fn a_report_is_whole_and_needs_nothing_else() {
    let Report { html, charts } = render(&documents()).expect("a report");
    let all = elements(&html);
    let count = |name: &str| all.iter().filter(|element| **element == name).count();
    assert_eq!((count("section"), count("figure")), (3, charts.len()));
    // Percentiles and two charts over time; those three plus end-to-end percentiles; median, percentile and throughput.
    assert_eq!(charts.len(), 3 + 4 + 3);
    for chart in &charts {
        assert_eq!(elements(&chart.svg)[0], "svg");
        assert!(html.contains(&format!("<figure id=\"{}\">{}", chart.name, chart.svg)), "{}", chart.name);
        assert!(!chart.svg.contains("NaN") && !chart.svg.contains("inf"), "{}", chart.svg);
    }
    let elsewhere = html.replace("http://www.w3.org/2000/svg", "");
    for reference in ["http:", "https:", "url(", "@import", " src="] {
        assert!(!elsewhere.contains(reference), "{reference}");
    }
}

#[test]
fn a_target_has_one_colour_and_the_limit_none() {
    let charts = render(&documents()).expect("a report").charts;
    let classes = |svg: &str, name: &str| -> Vec<String> {
        let label = format!(">{name}</text>");
        let labels = svg.match_indices(&label).map(|(position, _)| position);
        labels
            .map(|position| svg[..position].rsplit("<g class=\"").next().expect("a group")[..8].to_owned())
            .collect()
    };
    for chart in &charts {
        assert_eq!(classes(&chart.svg, "Ringmain"), ["target-0"], "{}", chart.name);
    }
    assert_eq!(classes(&charts[0].svg, "Bare durable echo"), ["limit\" c"]);
}

#[test]
fn durability_stands_beside_the_figures_and_in_the_lines() {
    let Report { html, charts } = render(&documents()[..1]).expect("a report");
    assert!(html.contains("Kafka as shipped <small>given to the operating system</small>"));
    assert!(html.contains("Ringmain <small>on stable storage</small>"));
    assert_eq!(charts[0].svg.matches("stroke-dasharray").count(), 1, "one target of three is not synced");
    assert!(html.contains("Dashed: acknowledged before"));
    assert!(!page_of(run()).contains("Dashed: acknowledged before"));
}

#[test]
fn what_went_wrong_is_reported_before_the_figures() {
    assert!(!page_of(run()).contains("<ul class=\"cautions\">"));
    let mut wrong = run();
    wrong.integrity.as_mut().expect("it was looked at").lost_records = 3;
    wrong.generator_bound = true;
    wrong.notes.push("the disk was full".to_owned());
    let page = page_of(wrong);
    let cautions = page.split("<ul class=\"cautions\">").nth(1).expect("cautions");
    let cautions = cautions.split("</ul>").next().expect("they end");
    for message in ["records found are not those", "late or always busy", "the disk was full"] {
        assert!(cautions.contains(message), "{message}: {cautions}");
    }
}

#[test]
fn a_comparison_that_ended_early_says_so() {
    let mut ended = documents().swap_remove(0);
    let Content::Comparison(comparison) = &mut ended.content else { panic!("another kind") };
    comparison.failure = Some("b, round 2: no broker".to_owned());
    let page = render(&[ended]).expect("a report").html;
    assert!(page.contains("<li>Ended early: b, round 2: no broker</li>"), "{page}");
}

#[test]
fn names_cannot_break_the_page() {
    let mut run = run();
    run.target.name = "<script>alert(\"&\")</script>".to_owned();
    run.command = "bench run </pre><b>".to_owned();
    let page = page_of(run);
    let scripts = elements(&page).into_iter().filter(|element| *element == "script").count();
    assert_eq!(scripts, 1);
    assert!(page.contains("&lt;script&gt;alert(&quot;&amp;&quot;)&lt;/script&gt;"));
}

#[test]
fn runs_of_one_load_are_drawn_together_and_others_apart() {
    let (first, mut second, mut third) = (run(), run(), run());
    second.target.name = "Other".to_owned();
    second.scenario.insert("seed".to_owned(), 7.into());
    third.scenario.insert("partitions".to_owned(), 9.into());
    let documents = [first, second, third].map(|run| Document::new(Content::Run(Box::new(run))));
    let html = render(&documents).expect("a report").html;
    assert!(html.contains("<h2>2 runs of one load</h2>") && html.contains("<h2>One run</h2>"));
}

#[test]
fn one_name_with_two_configurations_is_two_targets() {
    let (first, mut second) = (run(), run());
    second.target.url = "kafka://127.0.0.1:9092?acks=1".to_owned();
    let documents = [first.clone(), first, second].map(|run| Document::new(Content::Run(Box::new(run))));
    let html = render(&documents).expect("a report").html;
    let results = html.split("<tbody>").nth(1).expect("a table").split("</tbody>").next().expect("it ends");
    assert_eq!(results.matches("<tr>").count(), 2, "{results}");
    assert!(results.contains(", kafka://127.0.0.1:9092?acks=1 <small>"), "{results}");
}

#[test]
fn a_run_without_a_single_answer_has_a_report_too() {
    let mut run = run();
    run.send_to_ack = crate::result::LatencyResult::default();
    run.end_to_end = None;
    run.seconds.clear();
    let page = page_of(run);
    assert!(!elements(&page).contains(&"figure") && page.contains("<table>"));
}
