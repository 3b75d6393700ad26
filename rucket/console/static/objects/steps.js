// Runs a job as a series of requests, and shows its results.
"use strict";

Rucket.steps = (() => {
  const FAILURES_SHOWN_MAX = 1000;
  const number = (value) => value.toLocaleString("en-US");
  const plural = (count, noun, nouns = `${noun}s`) => `${number(count)} ${count === 1 ? noun : nouns}`;

  // Requests one step after another. The button `data-toggle` in `panel` stops and continues the
  // job, and retries a failed step. `onStep` can return true to pause. Its second argument is true once
  // a step has been repeated, because the counts then lack the work of the lost response.
  function createJob({ panel, errorBox, url, json, method = json ? "POST" : "GET", token, onStep, onState }) {
    const toggle = panel.querySelector("[data-toggle]");
    const labels = { running: "Stop", stopping: "Stopping", stopped: "Continue", failed: "Retry" };
    let [state, isRetry, wasRepeated] = [undefined, false, false];

    function enter(next) {
      state = next;
      toggle.hidden = state === "done";
      toggle.textContent = labels[state] ?? "";
      errorBox.hidden = state !== "failed";
      const isBusy = state === "running" || state === "stopping";
      panel.querySelector("[data-running]")?.toggleAttribute("hidden", !isBusy);
      onState(state === "stopping" ? "running" : state);
    }

    async function run() {
      enter("running");
      try {
        for (;;) {
          const step = await Rucket.fetch(withQuery(url, { token, retry: isRetry }), { method, json });
          wasRepeated ||= isRetry;
          isRetry = false;
          const pauses = onStep(step, wasRepeated);
          token = step.next_token;
          if (!token) return enter("done");
          if (pauses || state === "stopping") return enter("stopped");
        }
      } catch (error) {
        isRetry = !error.status || error.status >= 500 || isRetry;
        errorBox.querySelector("[data-message]").textContent = error.message;
        enter("failed");
        const field = error.field && panel.querySelector(`form:not([hidden]) [name="${error.field}"]`);
        errorBox.hidden = Boolean(field);
        if (field) Rucket.showFieldError(field, error.message);
      }
    }

    const stop = () => state === "running" && enter("stopping");
    toggle.onclick = () => (state === "stopped" || state === "failed" ? run() : stop());
    return { run, stop, mayHaveActed: () => isRetry, isBusy: () => state === "running" || state === "stopping" };
  }

  function addNumbers(totals, step) {
    for (const [name, value] of Object.entries(step)) {
      if (typeof value === "number") totals[name] = (totals[name] ?? 0) + value;
    }
  }

  function withQuery(url, query) {
    const address = new URL(url, location.href);
    for (const [name, value] of Object.entries(query)) if (value) address.searchParams.set(name, value);
    return address;
  }

  // Adds failures to the list in `panel`. A total of zero clears the list.
  function showFailures(panel, failures, total, outcome) {
    const box = panel.querySelector("[data-refused]");
    const list = box.querySelector("ul");
    box.hidden = !total;
    if (!total) return list.replaceChildren();
    for (const { key, version_id: version, message } of failures.slice(0, FAILURES_SHOWN_MAX - list.children.length)) {
      const name = version ? `${key} (version ${version})` : key;
      list.append(Object.assign(document.createElement("li"), { textContent: `${name}: ${message}` }));
    }
    const limit = total > list.children.length ? ` (${number(list.children.length)} shown)` : "";
    box.querySelector("strong").textContent = `${plural(total, "object")} ${outcome}${limit}`;
  }

  return { addNumbers, createJob, number, plural, showFailures, withQuery };
})();
