//! Decides which object holds each offset of a partition.

use core::cmp::Reverse;
use core::ops::Range;
use std::rc::Rc;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::Offset;

use crate::object::ObjectName;

/// The offsets that are read from one object.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) offsets: Range<Offset>,
    pub(crate) object: Rc<ObjectName>,
}

/// Returns disjoint spans in offset order. Where objects overlap, the latest leader's counts: if a partition has lost records, that leader
/// has uploaded what took their place. Of one leader's objects the latest counts, which is the larger or the repaired one.
pub(crate) fn resolve(objects: Vec<ObjectName>) -> Vec<Span> {
    resolve_preferring(objects, |_| true)
}

/// Like [`resolve`], but uses the objects that are not preferred only where the others leave gaps.
pub(crate) fn resolve_preferring(
    mut objects: Vec<ObjectName>,
    is_preferred: impl Fn(&ObjectName) -> bool,
) -> Vec<Span> {
    objects.sort_by_cached_key(|it| Reverse((is_preferred(it), it.precedence())));
    let mut by_end: SortedMap<Offset, Span> = SortedMap::new();
    for object in objects.into_iter().map(Rc::new) {
        let Range { start: mut from, end } = object.offsets;
        while from < end {
            let next = by_end.range(from.plus(1)..).next().map(|(_, taken)| taken.offsets.clone());
            let taken = next.unwrap_or(end..end);
            let upto = taken.start.min(end);
            if from < upto {
                by_end.insert(upto, Span { offsets: from..upto, object: Rc::clone(&object) });
            }
            from = taken.end;
        }
    }
    by_end.into_values().collect()
}

/// Returns the span that holds `offset`.
pub(crate) fn find(spans: &[Span], offset: Offset) -> Option<&Span> {
    spans
        .get(spans.partition_point(|span| span.offsets.end <= offset))
        .filter(|span| span.offsets.start <= offset)
}

/// Returns how far the spans reach from `from` on without a gap, counting only objects that `counts` accepts.
pub(crate) fn covered_upto(spans: &[Span], mut from: Offset, counts: impl Fn(&ObjectName) -> bool) -> Offset {
    while let Some(span) = find(spans, from).filter(|span| counts(&span.object)) {
        from = span.offsets.end;
    }
    from
}

/// Returns the parts of `offsets` that are in no span.
pub(crate) fn gaps(spans: &[Span], offsets: Range<Offset>) -> Vec<Range<Offset>> {
    let (mut gaps, mut from) = (Vec::new(), offsets.start);
    let within = spans[spans.partition_point(|span| span.offsets.end <= from)..].iter();
    for span in within.take_while(|span| span.offsets.start < offsets.end) {
        gaps.extend(Some(from..span.offsets.start).filter(|gap| !gap.is_empty()));
        from = span.offsets.end;
    }
    gaps.extend(Some(from..offsets.end).filter(|gap| !gap.is_empty()));
    gaps
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::Codec;

    use super::*;
    use crate::object::tests::object;

    fn spans(objects: &[(i64, i64, i32)]) -> Vec<Span> {
        let name = |&(base, end, epoch): &(i64, i64, i32)| {
            object(core::slice::from_ref(&(base..end)), epoch, Codec::None).0
        };
        resolve(objects.iter().map(name).collect())
    }

    #[test]
    fn the_latest_leader_wins_where_objects_overlap() {
        let spans = spans(&[(0, 10, 1), (10, 30, 1), (10, 15, 2), (12, 14, 1), (20, 25, 3), (40, 50, 1)]);
        let row =
            |span: &Span| (span.offsets.start.get(), span.offsets.end.get(), span.object.leader_epoch.get());
        let expected = [(0, 10, 1), (10, 15, 2), (15, 20, 1), (20, 25, 3), (25, 30, 1), (40, 50, 1)];
        assert_eq!(spans.iter().map(row).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn coverage_ends_at_a_gap_or_at_an_object_that_does_not_count() {
        let spans = spans(&[(0, 10, 1), (10, 20, 2), (25, 30, 2)]);
        assert_eq!(covered_upto(&spans, Offset(5), |_| true), Offset(20));
        assert_eq!(covered_upto(&spans, Offset(5), |object| object.leader_epoch.get() == 1), Offset(10));
        assert_eq!(covered_upto(&spans, Offset(22), |_| true), Offset(22));
        let gaps = |from, upto| gaps(&spans, Offset(from)..Offset(upto));
        assert_eq!(gaps(5, 40), [Offset(20)..Offset(25), Offset(30)..Offset(40)]);
        assert_eq!((gaps(3, 20), gaps(26, 26)), (Vec::new(), Vec::new()));
    }
}
