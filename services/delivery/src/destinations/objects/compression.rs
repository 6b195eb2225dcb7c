//! Compresses a whole file, in pieces.

use std::io::{self, Write};

use bytes::BufMut;
use flate2::Crc;
use flate2::write::{DeflateEncoder, GzEncoder};

/// That of snappy-java, with its two version numbers.
const SNAPPY_HEADER: &[u8] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const SNAPPY_BLOCK_BYTES: usize = 64 << 10;
const ZIP_ENTRY_NAME: &[u8] = b"records";
const ZIP_HEADER_BYTES: usize = 30 + ZIP_ENTRY_NAME.len();

#[derive(Clone, Copy)]
pub(crate) enum Codec {
    None,
    Gzip,
    Zstd,
    Zip,
    Snappy,
    HadoopSnappy,
}

impl Codec {
    pub(super) fn extension(self) -> &'static str {
        ["", ".gz", ".zst", ".zip", ".snappy", ".snappy"][self as usize]
    }
}

pub(super) enum Compressor {
    None(Vec<u8>),
    Gzip(GzEncoder<Vec<u8>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
    Zip(DeflateEncoder<Vec<u8>>, Crc),
    Snappy { file: Vec<u8>, is_for_hadoop: bool },
}

impl Compressor {
    pub(super) fn new(codec: Codec) -> io::Result<Compressor> {
        let level = flate2::Compression::new(3);
        Ok(match codec {
            Codec::None => Compressor::None(Vec::new()),
            Codec::Gzip => Compressor::Gzip(GzEncoder::new(Vec::new(), level)),
            Codec::Zstd => Compressor::Zstd(zstd::Encoder::new(Vec::new(), 1)?),
            Codec::Zip => Compressor::Zip(DeflateEncoder::new(vec![0; ZIP_HEADER_BYTES], level), Crc::new()),
            Codec::Snappy => Compressor::Snappy { file: SNAPPY_HEADER.to_vec(), is_for_hadoop: false },
            Codec::HadoopSnappy => Compressor::Snappy { file: Vec::new(), is_for_hadoop: true },
        })
    }

    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Compressor::None(file) | Compressor::Snappy { file, .. } => file.len(),
            Compressor::Gzip(encoder) => encoder.get_ref().len(),
            Compressor::Zstd(encoder) => encoder.get_ref().len(),
            // The uncompressed size must fit 32 bits, so it is the one that ends the file.
            Compressor::Zip(_, checksum) => checksum.amount() as usize,
        }
    }

    pub(super) fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        match self {
            Compressor::None(file) => file.write_all(piece),
            Compressor::Gzip(encoder) => encoder.write_all(piece),
            Compressor::Zstd(encoder) => encoder.write_all(piece),
            Compressor::Zip(encoder, checksum) => {
                checksum.update(piece);
                encoder.write_all(piece)
            }
            Compressor::Snappy { file, is_for_hadoop } => {
                piece.chunks(SNAPPY_BLOCK_BYTES).try_for_each(|block| {
                    let compressed = snap::raw::Encoder::new().compress_vec(block)?;
                    if *is_for_hadoop {
                        file.put_u32(block.len() as u32);
                    }
                    file.put_u32(compressed.len() as u32);
                    file.write_all(&compressed)
                })
            }
        }
    }

    pub(super) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Compressor::None(file) | Compressor::Snappy { file, .. } => Ok(file),
            Compressor::Gzip(encoder) => encoder.finish(),
            Compressor::Zstd(encoder) => encoder.finish(),
            Compressor::Zip(encoder, checksum) => Ok(complete_zip(encoder.finish()?, &checksum)),
        }
    }
}

/// Fills in the header of the only entry, and appends the directory.
fn complete_zip(mut file: Vec<u8>, checksum: &Crc) -> Vec<u8> {
    let directory_start = file.len();
    // Version 2.0, no flags, deflate, midnight, and the first day of 1980.
    let mut entry = [20, 0, 8, 0, 0x21].map(u16::to_le_bytes).concat();
    entry.put_u32_le(checksum.sum());
    entry.put_u32_le((directory_start - ZIP_HEADER_BYTES) as u32);
    entry.put_u32_le(checksum.amount());
    entry.put_u16_le(ZIP_ENTRY_NAME.len() as u16);
    entry.put_u16_le(0);
    file[..ZIP_HEADER_BYTES].copy_from_slice(&[&b"PK\x03\x04"[..], &entry, ZIP_ENTRY_NAME].concat());
    // The entry has no comment and no attributes, and is at offset 0.
    let directory = [&b"PK\x01\x02\x14\0"[..], &entry, &[0; 14], ZIP_ENTRY_NAME].concat();
    file.put_slice(&directory);
    file.put_slice(b"PK\x05\x06\0\0\0\0\x01\0\x01\0");
    file.put_u32_le(directory.len() as u32);
    file.put_u32_le(directory_start as u32);
    file.put_u16_le(0);
    file
}
