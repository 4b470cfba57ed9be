//! Excerpts of a command's output, as the manual shows them. A line `...` stands for omitted lines,
//! and divides the excerpt into pieces. Digests are not compared.

use std::collections::BTreeMap;
use std::ops::Range;

const ELISION_MARKER: &str = "...";
/// How many lines a piece may gain or lose when it is regenerated.
const MAX_LINE_COUNT_CHANGE: usize = 2;
/// The similarity penalty per line gained or lost, so that a piece keeps its length if possible.
const LENGTH_CHANGE_PENALTY: f64 = 0.08;
/// Below this similarity, the output no longer contains the lines that the piece was chosen to
/// show.
const MIN_EXCERPT_SIMILARITY: f64 = 0.4;

fn lines_without_digests(text: &str) -> Vec<&str> {
    text.trim_end().lines().map(|line| line.split("; digest ").next().unwrap_or(line)).collect()
}

/// Checks that `shown` is an excerpt of `printed`.
pub fn check_excerpt(shown: &str, printed: &str) -> Result<(), String> {
    let shown = lines_without_digests(shown);
    let printed = lines_without_digests(printed);
    let mut rest = &printed[..];
    for (n, piece) in shown.split(|line| *line == ELISION_MARKER).enumerate() {
        let last_start = if n == 0 { 0 } else { rest.len() };
        let start = (0..=last_start).find(|start| rest[*start..].starts_with(piece));
        let start = start.ok_or_else(|| mismatch_message(piece, &printed))?;
        rest = &rest[start + piece.len()..];
    }
    if shown.last() == Some(&ELISION_MARKER) || rest.is_empty() {
        return Ok(());
    }
    Err(format!("the command also prints:\n{}", rest.join("\n")))
}

fn mismatch_message(piece: &[&str], printed: &[&str]) -> String {
    format!("shown:\n{}\nprinted:\n{}", piece.join("\n"), printed.join("\n"))
}

/// Returns an excerpt of `printed` with the same elisions as `shown`, made of the most similar
/// lines.
pub fn regenerate_excerpt(shown: &str, printed: &str) -> Result<String, String> {
    let shown = lines_without_digests(shown);
    let printed = lines_without_digests(printed);
    let pieces: Vec<&[&str]> = shown.split(|line| *line == ELISION_MARKER).collect();
    // For each number of printed lines consumed, the best placement of the pieces so far, and its
    // score.
    let mut best: BTreeMap<usize, (f64, Vec<Range<usize>>)> = BTreeMap::from([(0, (0.0, vec![]))]);
    for (n, piece) in pieces.iter().enumerate().filter(|(_, piece)| !piece.is_empty()) {
        let wanted = weighted_word_counts(piece);
        let mut next: BTreeMap<usize, (f64, Vec<Range<usize>>)> = BTreeMap::new();
        for window in line_ranges_near_length(piece.len(), printed.len()) {
            let misplaced = (n == 0 && window.start > 0)
                || (n == pieces.len() - 1 && window.end < printed.len());
            if misplaced {
                continue;
            }
            let similarity =
                dice_similarity(&wanted, &weighted_word_counts(&printed[window.clone()]));
            let earlier = best.range(..=window.start).map(|(_, placement)| placement);
            let earlier = earlier.max_by(|a, b| a.0.total_cmp(&b.0));
            let Some((score, placed)) = earlier.filter(|_| similarity >= MIN_EXCERPT_SIMILARITY)
            else {
                continue;
            };
            let penalty = LENGTH_CHANGE_PENALTY * window.len().abs_diff(piece.len()) as f64;
            let score = score + similarity - penalty / piece.len() as f64;
            if next.get(&window.end).is_none_or(|(other, _)| score > *other) {
                next.insert(window.end, (score, [&placed[..], &[window]].concat()));
            }
        }
        if next.is_empty() {
            return Err(mismatch_message(piece, &printed));
        }
        best = next;
    }
    let (_, placed) = best.into_values().max_by(|a, b| a.0.total_cmp(&b.0)).expect("not empty");
    let mut placed = placed.into_iter();
    let mut renewed = Vec::new();
    for (n, piece) in pieces.iter().enumerate() {
        if n > 0 {
            renewed.push(ELISION_MARKER);
        }
        if !piece.is_empty() {
            renewed.extend(&printed[placed.next().expect("each piece is placed")]);
        }
    }
    Ok(renewed.join("\n") + "\n")
}

/// Returns all ranges of about `length` lines among `total` lines.
fn line_ranges_near_length(length: usize, total: usize) -> impl Iterator<Item = Range<usize>> {
    let lengths =
        length.saturating_sub(MAX_LINE_COUNT_CHANGE).max(1)..=length + MAX_LINE_COUNT_CHANGE;
    let all = lengths.flat_map(move |length| (0..total).map(move |start| start..start + length));
    all.filter(move |window| window.end <= total)
}

/// Counts the occurrences of each word. A word counts once verbatim and twice without its digits,
/// because times and host numbers change with the seed. Single characters, such as the cells of a
/// timeline, are ignored.
fn weighted_word_counts(lines: &[&str]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    let words = lines.iter().flat_map(|line| line.split_whitespace());
    for word in words.filter(|word| word.len() > 1 || *word == "!") {
        let shape = word.replace(|c: char| c.is_ascii_digit(), "");
        *counts.entry(word.to_string()).or_default() += 1;
        *counts.entry(format!(" {shape}")).or_default() += 2;
    }
    counts
}

/// The Dice coefficient of two multisets, from 0 to 1.
fn dice_similarity(a: &BTreeMap<String, usize>, b: &BTreeMap<String, usize>) -> f64 {
    let shared: usize = a.iter().filter_map(|(word, count)| Some(count.min(b.get(word)?))).sum();
    let total: usize = a.values().chain(b.values()).sum();
    2.0 * shared as f64 / total.max(1) as f64
}

#[test]
fn regenerated_excerpt_keeps_its_elisions() {
    let shown = "seed 1 FAIL\n...\n1.5 n1 power lost\n...\nacks 27\n";
    let printed = "seed 9 FAIL\n0.1 n1 boots\n2.25 n3 power lost\n3.0 n3 boots\nacks 140\n";
    assert!(check_excerpt(shown, printed).is_err());
    let renewed = regenerate_excerpt(shown, printed).unwrap();
    assert_eq!(renewed, "seed 9 FAIL\n...\n2.25 n3 power lost\n...\nacks 140\n");
    assert_eq!(check_excerpt(&renewed, printed), Ok(()));
}

#[test]
fn piece_missing_from_the_output_is_an_error() {
    assert!(
        regenerate_excerpt("...\nviolated: two leaders\n...\n", "seed 9 PASS\n2 checks held\n")
            .is_err()
    );
}
