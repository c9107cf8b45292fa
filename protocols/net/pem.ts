/**
 * Returns PEM text that OpenSSL accepts, however the file was saved. PEM is ASCII, so removing NUL and non-ASCII bytes
 * also decodes UTF-16 and drops byte order marks. A decoder would lose certificates from a bundle of files in
 * different encodings.
 */
export function normalizePem(bytes: Buffer): string {
  return bytes
    .toString('latin1')
    .replace(/\xc2?\xa0/g, ' ')
    .replace(/[^\t\n\r -~]/g, '')
    .split(/[\r\n]+/)
    .map((line) => `${line.trim()}\n`)
    .join('');
}
