// Finds "did you mean" suggestions for mistyped words.

/** Returns the most similar known word, or undefined if none is close. */
export function nearest(word: string, candidates: readonly string[]): string | undefined {
  let best: string | undefined;
  let bestDistance = Math.max(2, Math.floor(word.length / 3)) + 1;
  for (const candidate of candidates) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return (
    best ??
    candidates.find((candidate) => hasSameWords(candidate, word)) ??
    candidates.find((candidate) => isEitherPrefix(candidate, word))
  );
}

/** Optimal string alignment distance: counts insertions, deletions, substitutions and transpositions. */
function editDistance(left: string, right: string): number {
  // Bounds the work for arbitrarily long input.
  if (left.length > 64) return Number.POSITIVE_INFINITY;
  let secondPreviousRow: number[] = [];
  let previousRow = Array.from({ length: right.length + 1 }, (_, column) => column);
  for (let row = 1; row <= left.length; row++) {
    const currentRow = [row];
    for (let column = 1; column <= right.length; column++) {
      const isSame = left[row - 1] === right[column - 1];
      let cost = Math.min(
        previousRow[column]! + 1,
        currentRow[column - 1]! + 1,
        previousRow[column - 1]! + (isSame ? 0 : 1),
      );
      const isTransposed = left[row - 1] === right[column - 2] && left[row - 2] === right[column - 1];
      if (row > 1 && column > 1 && isTransposed) cost = Math.min(cost, secondPreviousRow[column - 2]! + 1);
      currentRow.push(cost);
    }
    secondPreviousRow = previousRow;
    previousRow = currentRow;
  }
  return previousRow[right.length]!;
}

/** Matches reordered words, such as `packet_max_size` and `max_packet_size`. */
function hasSameWords(left: string, right: string): boolean {
  const words = (key: string) => key.toLowerCase().split(/[._-]/).sort().join(' ');
  return words(left) === words(right);
}

/** Matches if either word is a prefix of the other, such as `keepalive` and `keepalive_max`. */
function isEitherPrefix(left: string, right: string): boolean {
  const [short, long] = [left.toLowerCase(), right.toLowerCase()].sort((a, b) => a.length - b.length);
  return short!.length >= 4 && long!.startsWith(short!);
}
