// Records how far the arrival stamps were ahead of the hub's time. Stamps never fall, so one fast clock leaves a lead on
// every node. The record is a polyline, which gains a point only where the lead changes its course.

/** The precision of the record. A smaller lead is ignored. */
const LEAD_ERROR_MS = 250;
/** Beyond this, the oldest point is forgotten, which only makes stamps younger. */
export const LEAD_POINTS_MAX = 256;

export type LeadPoint = readonly [stamp: number, leadMs: number];

export class StampLeads {
  /** Increases whenever the record should be saved. */
  version = 0;
  /** In the order of their stamps. Empty until there has been a lead. */
  #points: LeadPoint[];
  /** The points above this stamp are from this process. */
  readonly #storedStamp: number;
  /** The latest sample, which ends the polyline. */
  #stamp = 0;
  #leadMs = 0;
  /** A line from the last point with a slope in this range passes close to all samples since. */
  #slopeMin = Number.NEGATIVE_INFINITY;
  #slopeMax = Number.POSITIVE_INFINITY;

  constructor(stored: readonly LeadPoint[] = []) {
    this.#points = [...stored];
    [this.#stamp, this.#leadMs] = stored.at(-1) ?? [0, 0];
    this.#storedStamp = this.#stamp;
  }

  /** For `clock.json`. */
  get points(): readonly LeadPoint[] | undefined {
    const last = this.#points.at(-1);
    if (last === undefined) return undefined;
    const isLevel = last[1] === 0 && this.#leadMs === 0;
    return isLevel
      ? [...this.#points]
      : [...this.#points.slice(1 - LEAD_POINTS_MAX), [this.#stamp, this.#leadMs]];
  }

  /** @param previousStamp the last stamp to which the previous sample applied */
  sample(stamp: number, measuredLeadMs: number, previousStamp: number): void {
    const leadMs = measuredLeadMs > LEAD_ERROR_MS ? measuredLeadMs : 0;
    if (leadMs > 0 || this.#points.length > 0) {
      if (!this.#extend(stamp, leadMs)) {
        this.#points.push([Math.max(this.#stamp, previousStamp), this.#leadMs]);
        if (this.#points.length > LEAD_POINTS_MAX) this.#points.shift();
        this.#slopeMin = Number.NEGATIVE_INFINITY;
        this.#slopeMax = Number.POSITIVE_INFINITY;
        this.#extend(stamp, leadMs);
        this.version++;
      }
    }
    this.#stamp = Math.max(this.#stamp, stamp);
    this.#leadMs = leadMs;
  }

  /** After a step forward of the hub's time, the leads of this process may have been the error of its own clock. */
  onTimeStep(stepMs: number): void {
    if (stepMs <= LEAD_ERROR_MS || this.#points.length === 0) return;
    const reduced = (leadMs: number): number => Math.max(0, leadMs - stepMs);
    this.#points = this.#points.map(([stamp, leadMs]) => [
      stamp,
      stamp > this.#storedStamp ? reduced(leadMs) : leadMs,
    ]);
    this.#leadMs = reduced(this.#leadMs);
    // The next sample starts a new line.
    this.#slopeMin = Number.POSITIVE_INFINITY;
  }

  /** Too small rather than too large. */
  leadMsAt(stamp: number): number {
    const index = this.#points.findLastIndex(([pointStamp]) => pointStamp <= stamp);
    if (index < 0) return 0;
    const [fromStamp, fromMs] = this.#points[index]!;
    const [toStamp, toMs] = this.#points[index + 1] ?? [this.#stamp, this.#leadMs];
    const share = stamp >= toStamp ? 1 : (stamp - fromStamp) / (toStamp - fromStamp);
    return Math.max(0, fromMs + share * (toMs - fromMs) - LEAD_ERROR_MS);
  }

  /** Returns whether the last line can end at this sample. */
  #extend(stamp: number, leadMs: number): boolean {
    const from = this.#points.at(-1);
    if (from === undefined) return false;
    const width = Math.max(1, stamp - from[0]);
    const slope = (leadMs - from[1]) / width;
    if (slope < this.#slopeMin || slope > this.#slopeMax) return false;
    this.#slopeMin = Math.max(this.#slopeMin, slope - LEAD_ERROR_MS / width);
    this.#slopeMax = Math.min(this.#slopeMax, slope + LEAD_ERROR_MS / width);
    return true;
  }
}
