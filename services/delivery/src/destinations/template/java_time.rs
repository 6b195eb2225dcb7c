//! The letters of Java's `DateTimeFormatter`, with the names and the weeks of the United States.

use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

/// None if the letters are unknown. As in Firehose, times have whole seconds.
pub(super) fn format(letters: &str, instant: Timestamp, zone: &TimeZone) -> Option<String> {
    let time = zone.to_datetime(instant);
    let width = letters.len();
    let name = |short, long| Some(time.strftime(if width == 4 { long } else { short }).to_string());
    let weekday = time.weekday().to_sunday_one_offset();
    // A week belongs to the year of its last day.
    let saturday = || time.date().saturating_add((7 - weekday).days());
    let number: i16 = match (letters.chars().next()?, width) {
        ('y' | 'u', 2) => time.year() % 100,
        ('y' | 'u', ..=9) => time.year(),
        ('Y', 2) => saturday().year() % 100,
        ('Y', ..=9) => saturday().year(),
        ('Q' | 'q', ..=2) => ((time.month() + 2) / 3).into(),
        ('M' | 'L', ..=2) => time.month().into(),
        ('M' | 'L', ..=4) => return name("%b", "%B"),
        ('w', ..=2) => (saturday().day_of_year() + 6) / 7,
        ('W', 1) => ((time.day() + 13 - weekday) / 7).into(),
        ('D', ..=3) => time.day_of_year(),
        ('d', ..=2) => time.day().into(),
        ('e', ..=2) => weekday.into(),
        ('E' | 'e', ..=4) => return name("%a", "%A"),
        ('a', 1) => return Some(time.strftime("%p").to_string()),
        ('H', ..=2) => time.hour().into(),
        ('k', ..=2) => ((time.hour() + 23) % 24 + 1).into(),
        ('K', ..=2) => (time.hour() % 12).into(),
        ('h', ..=2) => ((time.hour() + 11) % 12 + 1).into(),
        ('m', ..=2) => time.minute().into(),
        ('s', ..=2) => time.second().into(),
        ('S', ..=9) => 0,
        ('V', 2) => return zone.iana_name().map(str::to_owned),
        ('z', ..=3) => return Some(zone.to_offset_info(instant).abbreviation().to_owned()),
        ('X' | 'x' | 'Z', ..=3) => return Some(offset(letters, zone.to_offset(instant).seconds())),
        _ => return None,
    };
    Some(format!("{number:0width$}"))
}

fn offset(letters: &str, seconds: i32) -> String {
    let hours = format!("{}{:02}", if seconds < 0 { '-' } else { '+' }, seconds.abs() / 3600);
    match (letters, seconds.abs() / 60 % 60) {
        ("X" | "XX" | "XXX", _) if seconds == 0 => "Z".to_owned(),
        ("X" | "x", 0) => hours,
        ("XXX" | "xxx", minutes) => format!("{hours}:{minutes:02}"),
        (_, minutes) => format!("{hours}{minutes:02}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_have_the_values_of_java() {
        let instant = "2024-12-28T18:34:05Z".parse().unwrap();
        let formatted = |zone| {
            let all = "uuuu yy YYYY Q MMM MMMM ww W DD e EEE a HH k K hh m ss SSS X XXX Z".split(' ');
            let zone = TimeZone::get(zone).unwrap();
            all.map(|letters| format(letters, instant, &zone).unwrap()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            formatted("UTC"),
            "2024 24 2024 4 Dec December 52 4 363 7 Sat PM 18 18 6 06 34 05 000 Z Z +0000"
        );
        assert_eq!(
            formatted("Asia/Kolkata"),
            "2024 24 2025 4 Dec December 01 5 364 1 Sun AM 00 24 0 12 4 05 000 +0530 +05:30 +0530"
        );
    }
}
