// Ordering for asynchronous steps that overlap, such as writes that share a flush.
const ignore = (): void => undefined;

/** Starts actions in the order they were submitted, whichever input is ready first. Started actions run concurrently. */
export class Sequencer {
  #previous: Promise<void> = Promise.resolve();

  /** If `input` rejects, the action is skipped and the result rejects. Later actions are unaffected. */
  run<Input, Result>(
    input: Promise<Input>,
    action: (input: Input) => Result | Promise<Result>,
  ): Promise<Result> {
    // An early rejection is reported through the result, not as an unhandled rejection.
    input.catch(ignore);
    const ready = this.#previous.then(() => input);
    const result = ready.then(action);
    this.#previous = ready.then(ignore, ignore);
    return result;
  }
}
