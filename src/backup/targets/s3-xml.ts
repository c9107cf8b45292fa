// Reads the XML bodies of S3's responses.
import { XMLParser } from 'fast-xml-parser';
import type { StoredObject } from './target.ts';

const ERROR_BYTES_MAX = 64 * 1024;

interface Body {
  readonly Error?: { readonly Code?: unknown };
  readonly ListBucketResult?: {
    readonly IsTruncated?: unknown;
    readonly NextContinuationToken?: unknown;
    readonly Contents?: readonly {
      readonly Key?: unknown;
      readonly Size?: unknown;
      readonly LastModified?: unknown;
    }[];
  };
}

export interface Listing {
  readonly objects: readonly StoredObject[];
  /** Undefined on the last page. */
  readonly nextToken: string | undefined;
}

/** Reads a page of ListObjectsV2. Returns undefined unless the page is complete and valid. */
export function parseListing(body: Buffer): Listing | undefined {
  const xml = body.toString();
  // The parser accepts a document that is cut short, and its validator would double the time.
  const page = xml.trimEnd().endsWith('</ListBucketResult>') ? parse(xml)?.ListBucketResult : undefined;
  if (page === undefined) return undefined;
  const objects: StoredObject[] = [];
  for (const { Key: key, Size, LastModified } of page.Contents ?? []) {
    const size = Number(Size);
    const modifiedMs = Date.parse(String(LastModified));
    if (typeof key !== 'string' || Number.isNaN(size + modifiedMs)) return undefined;
    objects.push({ key, size, modifiedMs });
  }
  if (page.IsTruncated !== 'true') return { objects, nextToken: undefined };
  const nextToken = page.NextContinuationToken;
  return typeof nextToken === 'string' && nextToken !== '' ? { objects, nextToken } : undefined;
}

/** Returns the code of an error response, such as `NoSuchKey`, or an empty string. */
export function errorCodeOf(body: Buffer): string {
  const code = parse(body.toString('utf8', 0, ERROR_BYTES_MAX))?.Error?.Code;
  return typeof code === 'string' && /^[A-Za-z]{1,64}$/.test(code) ? code : '';
}

function parse(xml: string): Body | undefined {
  const parser = new XMLParser({
    parseTagValue: false,
    trimValues: false,
    // Also enables numeric character references.
    htmlEntities: true,
    isArray: (name) => name === 'Contents',
  });
  try {
    return parser.parse(xml);
  } catch {
    return undefined;
  }
}
