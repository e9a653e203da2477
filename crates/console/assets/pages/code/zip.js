// Wraps one file in an uncompressed zip archive (PKWARE APPNOTE 4.3), so that a script can be uploaded as it is.

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  return crc;
});

/** @param {Uint8Array} bytes */
function crc32(bytes) {
  let crc = 0xffffffff;
  for (const byte of bytes) crc = (CRC_TABLE[(crc ^ byte) & 0xff] ?? 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}

/** Little-endian 16-bit words. @param {number[]} values */
const words = (...values) => Uint8Array.from(values.flatMap((word) => [word & 0xff, word >>> 8]));
/** @param {number} value */
const long = (value) => [value & 0xffff, value >>> 16];

const VERSION = 20;
const MADE_ON_UNIX = 0x0300 | VERSION;
const NAME_IS_UTF8 = 0x0800;
const JANUARY_1980 = 0x21;
const EXECUTABLE_FILE = 0o100755;

/** @param {File} file @returns {Promise<Blob>} */
export async function zipOf(file) {
  const name = new TextEncoder().encode(file.name);
  const crc = long(crc32(new Uint8Array(await file.arrayBuffer())));
  const size = long(file.size);
  const entry = [
    VERSION,
    NAME_IS_UTF8,
    0,
    0,
    JANUARY_1980,
    ...crc,
    ...size,
    ...size,
    name.length,
    0,
  ];
  const local = words(...long(0x04034b50), ...entry);
  const central = words(
    ...long(0x02014b50),
    MADE_ON_UNIX,
    ...entry,
    0,
    0,
    0,
    0,
    EXECUTABLE_FILE,
    0,
    0,
  );
  const centralSize = long(central.length + name.length);
  const centralOffset = long(local.length + name.length + file.size);
  const end = words(...long(0x06054b50), 0, 0, 1, 1, ...centralSize, ...centralOffset, 0);
  return new Blob([local, name, file, central, name, end]);
}
