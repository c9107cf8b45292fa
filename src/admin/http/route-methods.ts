// Finds the allowed methods of a path for 405 responses (RFC 9110 §15.5.6). Registering a route for every disallowed
// method instead took a quarter of the server's setup time.

interface Pattern {
  readonly segments: readonly RegExp[];
  /** The number of literal characters. The matching pattern with the most wins. */
  readonly fixedLength: number;
  readonly methods: ReadonlySet<string>;
}

export class RouteMethods {
  readonly #methodsByUrl = new Map<string, Set<string>>();
  #patterns: readonly Pattern[] | undefined;

  /** @param url a fastify route, where `:name` or `:name(regex)` is a parameter and `::` is a literal colon */
  add(url: string, methods: readonly string[]): void {
    const routeMethods = this.#methodsByUrl.get(url) ?? new Set<string>();
    for (const method of methods) routeMethods.add(method);
    this.#methodsByUrl.set(url, routeMethods);
  }

  /** Returns the methods of the route that matches `path`, or an empty list. */
  allowedMethods(path: string): readonly string[] {
    this.#patterns ??= [...this.#methodsByUrl].map(([url, methods]) => compilePattern(url, methods));
    const segments = path.split('/').map(decodeSegment);
    let bestMatch: Pattern | undefined;
    for (const pattern of this.#patterns) {
      const matches =
        pattern.segments.length === segments.length &&
        pattern.segments.every((segmentPattern, index) => segmentPattern.test(segments[index]!));
      if (matches && pattern.fixedLength > (bestMatch?.fixedLength ?? -1)) bestMatch = pattern;
    }
    return [...(bestMatch?.methods ?? [])];
  }
}

const PARAMETER = /(::|:\w+(?:\([^)]*\))?)/;

function compilePattern(url: string, methods: ReadonlySet<string>): Pattern {
  let fixedLength = 0;
  const segments = url.split('/').map((segment) => {
    const parts = segment.split(PARAMETER).map((part) => {
      if (part.length > 2 && part.startsWith(':')) return '.+';
      const text = part === '::' ? ':' : part;
      fixedLength += text.length;
      return text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
    });
    return new RegExp(`^${parts.join('')}$`, 's');
  });
  return { segments, fixedLength, methods };
}

/** Invalid percent-encoding is left as is, so it can match only a parameter. */
function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
