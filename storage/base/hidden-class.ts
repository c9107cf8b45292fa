// V8 discards a hidden class if no instance is alive during a full collection, together with all code that was optimized
// for it. That happens to short-lived objects whenever the hub is quiet. `node --trace-deopt` reports it as "weak objects".

const instances: object[] = [];

/** Keeps `instance` alive, so that V8 retains its hidden class and the code optimized for it. Call once per class. */
export function retainHiddenClass(instance: object): void {
  instances.push(instance);
}
