//! Formats sizes, durations and counts for people.

/// 1234567 as 1.2 MB.
pub fn format_bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let (mut value, mut unit) = (bytes as f64 / 1000.0, 0);
    while value >= 999.95 && unit + 1 < UNITS.len() {
        (value, unit) = (value / 1000.0, unit + 1);
    }
    format!("{value:.1} {}", UNITS[unit])
}

/// Lists the first few items and counts the rest.
pub fn name_some(all: impl ExactSizeIterator<Item = String>) -> String {
    const NAMED_MAX: usize = 3;
    list_at_most(all, NAMED_MAX)
}

/// Lists the first names and counts the others.
pub fn list_at_most(names: impl IntoIterator<Item = impl ToString>, names_max: usize) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(names_max).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// 90000 as 90 s, 300000 as 5 min.
pub fn format_duration(milliseconds: i64) -> String {
    let seconds = milliseconds / 1000;
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// 1234567 as 1,234,567.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_formatted_in_a_suitable_unit() {
        let texts = [0, 999, 1000, 999_949, 999_950, 1_234_567_890].map(format_bytes);
        assert_eq!(texts, ["0 B", "999 B", "1.0 kB", "999.9 kB", "1.0 MB", "1.2 GB"]);
    }
}
