use super::*;

#[test]
fn only_what_the_codec_reads_is_served_and_each_once() {
    assert!(ROWS.is_sorted_by_key(|row| row.api));
    for Row { api, versions, .. } in ROWS {
        let known = api.versions();
        assert!(known.contains(versions.start()) && known.contains(versions.end()), "{api}");
        assert_eq!(ROWS.iter().filter(|row| row.api == *api).count(), 1, "{api}");
    }
}
