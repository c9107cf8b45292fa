/** Rounds up to whole minutes, hours or days. */
export function formatWait(durationMs: number): string {
  const minutes = Math.ceil(durationMs / 60_000);
  if (minutes <= 120) return `${minutes} min`;
  const hours = Math.ceil(minutes / 60);
  return hours <= 48 ? `${hours} hours` : `${Math.ceil(hours / 24)} days`;
}
