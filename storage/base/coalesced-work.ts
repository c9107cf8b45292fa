// Coalesces concurrent requests for the same operation. Callers that arrive during a run share the next run.

export class CoalescedWork<Result = void> {
  readonly #work: () => Promise<Result>;
  #running: Promise<Result> | undefined;
  #next: Promise<Result> | undefined;

  constructor(work: () => Promise<Result>) {
    this.#work = work;
  }

  /** Requests a run. The promise settles with the outcome of a run that starts no earlier than this call. */
  run(): Promise<Result> {
    if (this.#running === undefined) return this.#next ?? this.#start();
    this.#next ??= this.#running.then(
      () => this.#start(),
      () => this.#start(),
    );
    return this.#next;
  }

  #start(): Promise<Result> {
    this.#next = undefined;
    this.#running = this.#work().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }
}
