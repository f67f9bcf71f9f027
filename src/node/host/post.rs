//! Letters between shards: all that one has to say to another in a turn goes in one message, and while many are on their way the
//! rest waits for the next. So nothing that is said so has to wait for room, however many clients there are, and no queue fills up.

use ringmain_wire::ids::ShardId;

/// Letters of one kind that may be on their way from one shard to another.
pub(crate) const LETTERS_MAX: usize = 32;
/// That so many were taken is told even where there is nothing else to say.
const TAKEN_MAX: usize = LETTERS_MAX / 2;

/// What one shard says to another at a time.
#[derive(Debug)]
pub struct Letter<Line> {
    /// So many of the receiver's were taken since the last.
    taken: usize,
    lines: Vec<Line>,
}

/// Letters of one kind, to and from the other shards.
#[derive(Debug)]
pub(crate) struct Post<Line> {
    others: Vec<Other<Line>>,
    /// Something is to be said, or a letter has come, since it was asked for letters.
    has_news: bool,
}

#[derive(Debug)]
struct Other<Line> {
    /// For the next letter, in their order.
    lines: Vec<Line>,
    /// Letters that it has not said to have taken.
    under_way: usize,
    /// Letters of its own that it has not been told were taken.
    taken: usize,
}

impl<Line> Post<Line> {
    /// Between `shards` shards.
    pub(crate) fn new(shards: u16) -> Self {
        let others = (0..shards).map(|_| Other { lines: Vec::new(), under_way: 0, taken: 0 });
        Self { others: others.collect(), has_news: false }
    }

    /// Whether all that was to be said has been sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.others.iter().all(|other| other.lines.is_empty())
    }

    /// This is to be said.
    pub(crate) fn push(&mut self, to: ShardId, line: Line) {
        self.has_news = true;
        self.others[usize::from(to.get())].lines.push(line);
    }

    /// A letter has come. Gives what it says.
    pub(crate) fn open(&mut self, from: ShardId, letter: Letter<Line>) -> Vec<Line> {
        self.has_news = true;
        let other = &mut self.others[usize::from(from.get())];
        other.under_way -= letter.taken;
        // One that says nothing more wants no answer.
        other.taken += usize::from(!letter.lines.is_empty());
        letter.lines
    }

    /// The letters that are to be sent now.
    pub(crate) fn poll_letters(&mut self) -> impl Iterator<Item = (ShardId, Letter<Line>)> {
        let others = if core::mem::take(&mut self.has_news) { self.others.len() } else { 0 };
        (0..).zip(&mut self.others[..others]).filter_map(|(to, other)| {
            let has_room = other.under_way < LETTERS_MAX;
            let lines = if has_room { core::mem::take(&mut other.lines) } else { Vec::new() };
            if lines.is_empty() && other.taken < TAKEN_MAX {
                return None;
            }
            other.under_way += usize::from(!lines.is_empty());
            Some((ShardId(to), Letter { taken: core::mem::take(&mut other.taken), lines }))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ShardId = ShardId(0);
    const THERE: ShardId = ShardId(1);

    fn sent(post: &mut Post<usize>) -> Vec<Letter<usize>> {
        post.poll_letters().map(|(_, letter)| letter).collect()
    }

    #[test]
    fn what_finds_no_room_goes_with_the_next_letter_that_does() {
        let (mut here, mut there) = (Post::new(2), Post::new(2));
        let mut letters = Vec::new();
        for line in 0..1_000 {
            here.push(THERE, line);
            letters.extend(sent(&mut here));
        }
        assert_eq!(letters.len(), LETTERS_MAX);
        assert!(!here.is_empty());
        let mut said: Vec<usize> = letters.into_iter().flat_map(|letter| there.open(HERE, letter)).collect();
        // The other shard has nothing to say, but for that.
        let [told] = <[_; 1]>::try_from(sent(&mut there)).unwrap();
        assert!(here.open(THERE, told).is_empty());
        said.extend(sent(&mut here).into_iter().flat_map(|letter| there.open(HERE, letter)));
        assert!(said.into_iter().eq(0..1_000) && here.is_empty());
    }

    #[test]
    fn letters_that_cross_say_that_others_were_taken() {
        let (mut here, mut there) = (Post::new(2), Post::new(2));
        for line in 0..10 * LETTERS_MAX {
            here.push(THERE, line);
            there.push(HERE, line);
            let (one, other) = (sent(&mut here), sent(&mut there));
            assert_eq!((one.len(), other.len()), (1, 1));
            assert_eq!(one.into_iter().flat_map(|letter| there.open(HERE, letter)).count(), 1);
            assert_eq!(other.into_iter().flat_map(|letter| here.open(THERE, letter)).count(), 1);
        }
        assert!(sent(&mut here).is_empty());
    }
}
