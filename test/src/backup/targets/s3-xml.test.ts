import { expect, it } from 'vitest';
import { errorCodeOf, parseListing } from '../../../../src/backup/targets/s3-xml.ts';

const entry = (key) =>
  `\n <Contents><Key>${key}</Key><ETag>&quot;e&#34;</ETag><Size>7</Size><LastModified>1970-01-01T00:00:01.000Z</LastModified></Contents>`;
const page = (content) =>
  Buffer.from(
    `<?xml version="1.0"?>\n<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${content}</ListBucketResult>\n`,
  );

it('keeps keys and tokens as text, and decodes each entity once', () => {
  const truncated = '<IsTruncated>true</IsTruncated><NextContinuationToken>0012</NextContinuationToken>';
  const listing = parseListing(page(truncated + ['007', 'a&#43;b', '&amp;lt; '].map(entry).join('')));
  expect(listing).toEqual({
    nextToken: '0012',
    objects: ['007', 'a+b', '&lt; '].map((key) => ({ key, size: 7, modifiedMs: 1000 })),
  });
});

it.each([0, 1, 1000])('reads a page of %i objects', (count) => {
  expect(parseListing(page(entry('a').repeat(count))).objects).toHaveLength(count);
});

it('reads past a foreign key with a control character', () => {
  expect(parseListing(page(entry('x&#x1;') + entry('a'))).objects.at(-1).key).toBe('a');
});

it('refuses a page that is cut short anywhere', () => {
  const whole = page(entry('a'));
  for (let end = 0; end < whole.length - 1; end++)
    expect(parseListing(whole.subarray(0, end))).toBeUndefined();
});

it.each([
  ['<?xml version="1.0"?><Error><Code>NoSuchKey</Code></Error>', 'NoSuchKey'],
  ['<Error><Code>key SECRET1</Code></Error>', ''],
  ['<html><body>Bad gateway<hr></body', ''],
  ['', ''],
])('finds the error code of %j', (xml, code) => {
  expect(errorCodeOf(Buffer.from(xml))).toBe(code);
});
