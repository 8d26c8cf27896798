/** Limit the writes that are under way. With thousands at once, Node.js takes the HTTP/2 session for flooded, and ends it with all its calls. */

import type { Limits } from './gateways.js';
import { onAbort } from './signals.js';

export class Slots {
  #free: number;
  /** In the order of arrival, which a Set keeps. */
  readonly #waiting = new Set<() => void>();

  constructor(count: number) {
    this.#free = count;
  }

  /** Take a free slot, and return whether there was one. */
  tryTake(): boolean {
    if (this.#free === 0) return false;
    this.#free--;
    return true;
  }

  /** Wait until another call gives its slot back. Resolves to false if the time is over first, or the caller gives up. */
  wait({ timeoutMs, signal }: Limits): Promise<boolean> {
    if (signal?.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const end = (hasSlot: boolean) => {
        this.#waiting.delete(wake);
        clearTimeout(timer);
        unregister();
        resolve(hasSlot);
      };
      const wake = () => end(true);
      const timer = setTimeout(() => end(false), Math.max(timeoutMs, 0));
      const unregister = onAbort(signal, () => end(false));
      this.#waiting.add(wake);
    });
  }

  giveBack(): void {
    const [next] = this.#waiting;
    if (next === undefined) this.#free++;
    else next();
  }
}
