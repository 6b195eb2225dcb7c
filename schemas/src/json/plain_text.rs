//! Finds the end of the unescaped text in a JSON string, several bytes at a time.

/// The number of bytes before the first quote, backslash or control character.
#[inline(always)]
pub fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    let mut rest = bytes;
    #[cfg(all(target_arch = "x86_64", target_feature = "sse2"))]
    #[allow(unsafe_code)]
    while let Some((chunk, after)) = rest.split_first_chunk() {
        // SAFETY: the target has SSE2.
        let found = unsafe { special_bits(*chunk) };
        if found != 0 {
            return bytes.len() - rest.len() + found.trailing_zeros() as usize;
        }
        rest = after;
    }
    while let Some((chunk, after)) = rest.split_first_chunk() {
        let word = u64::from_le_bytes(*chunk);
        let found = below(word, 0x20) | below(word ^ (ONES * 0x22), 1) | below(word ^ (ONES * 0x5c), 1);
        if found != 0 {
            return bytes.len() - rest.len() + found.trailing_zeros() as usize / 8;
        }
        rest = after;
    }
    bytes.len() - rest.len() + rest.iter().take_while(|byte| !matches!(byte, ..0x20 | b'"' | b'\\')).count()
}

/// One bit for each byte that ends the text.
#[cfg(all(target_arch = "x86_64", target_feature = "sse2"))]
#[target_feature(enable = "sse2")]
#[inline]
fn special_bits(chunk: [u8; 16]) -> i32 {
    use std::arch::x86_64::{
        _mm_cmpeq_epi8, _mm_min_epu8, _mm_movemask_epi8, _mm_or_si128, _mm_set_epi64x, _mm_set1_epi8,
    };
    let both = u128::from_le_bytes(chunk);
    let vector = _mm_set_epi64x((both >> 64) as i64, both as i64);
    let controls = _mm_cmpeq_epi8(vector, _mm_min_epu8(vector, _mm_set1_epi8(0x1f)));
    let quotes = _mm_cmpeq_epi8(vector, _mm_set1_epi8(0x22));
    let backslashes = _mm_cmpeq_epi8(vector, _mm_set1_epi8(0x5c));
    _mm_movemask_epi8(_mm_or_si128(controls, _mm_or_si128(quotes, backslashes)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_byte_is_recognized_at_each_position() {
        for (byte, position) in (0..=255).flat_map(|byte| (0..45).map(move |position| (byte, position))) {
            let mut text = [b'a'; 45];
            text[position] = byte;
            let is_special = matches!(byte, ..0x20 | b'"' | b'\\');
            assert_eq!(super::plain_length(&text), if is_special { position } else { 45 }, "{byte}");
        }
    }
}
