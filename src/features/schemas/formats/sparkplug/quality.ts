// The property `Quality` of a Sparkplug metric. The specification has the codes 0 (bad), 192 (good) and 500 (stale).

/** OPC DA and Ignition add details of a good value in the lower six bits. */
const [GOOD_MIN, GOOD_MAX] = [192, 255];

/** A metric without the property is good. @param properties those of a decoded metric */
export function hasBadQuality(properties: Readonly<Record<string, unknown>> | undefined): boolean {
  const quality = properties?.['Quality'];
  return (
    (typeof quality === 'number' || typeof quality === 'bigint') && (quality < GOOD_MIN || quality > GOOD_MAX)
  );
}
