// Restores a folder to an earlier time. The same steps first count the changes and then make them.
"use strict";

(() => {
  const { addNumbers, createJob, number, showFailures, withQuery } = Rucket.steps;
  const COUNTING = { running: "Counting the changes", stopped: "The count is incomplete", failed: "The count is incomplete" };
  const RESTORING = { running: "Restoring", stopped: "Stopped before the end", failed: "Interrupted" };
  const sum = (totals) => Object.values(totals).reduce((left, right) => left + right, 0);
  const skipped = (totals) => totals.uncertain_count + totals.conflict_count + totals.failed_count;

  Rucket.ready("#restore-time", (form) => {
    const input = form.elements.time;
    const given = Date.parse(form.dataset.time.split("~")[0]);
    const shown = new Date(given || Date.now());
    input.value = new Date(shown - shown.getTimezoneOffset() * 60000).toISOString().slice(0, 19);
    const initial = input.value;
    form.querySelector(".hint").textContent = `In your time zone, ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`;
    // The counts no longer match the form once it changes.
    form.addEventListener("input", () => document.querySelector("[data-restore]")?.remove());
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      // The time in an undo link is more precise than the input.
      const time = given && input.value === initial ? form.dataset.time : new Date(input.value).toISOString();
      location.assign(withQuery(form.dataset.url, { ...Object.fromEntries(new FormData(form)), time }));
    });
  });

  Rucket.ready("[data-restore]", (panel) => {
    const find = (selector) => panel.querySelector(selector);
    const warnings = new Set();
    let totals = {};
    let restoreToken;

    function onStep(step) {
      addNumbers(totals, step);
      restoreToken = step.restore_token;
      const counts = [totals.reverted_count, totals.undeleted_count, totals.deleted_count, totals.unchanged_count + totals.kept_count];
      panel.querySelectorAll(".stat strong").forEach((stat, index) => (stat.textContent = number(counts[index])));
      step.warnings.forEach((warning) => warnings.add(warning));
      find("[data-warnings]").hidden = !warnings.size;
      find("[data-warnings] p").textContent = [...warnings].join(" ");
      showFailures(panel, step.failures, skipped(totals), "cannot be restored");
      find("progress").value = step.next_token ? sum(totals) : find("progress").max;
      find("[data-undo]").href = withQuery(find("[data-undo]").href, { time: step.undo_time });
    }

    const common = { panel, errorBox: find("[data-error]"), url: panel.dataset.restore, onStep };
    createJob({
      ...common,
      onState(state) {
        const hasChanges = totals.reverted_count + totals.undeleted_count + totals.deleted_count > 0;
        find("h2").textContent = COUNTING[state] ?? (hasChanges ? "Changes to make" : "No changes to make");
        find("[data-ready]").hidden = state !== "done" || !hasChanges;
      },
    }).run();

    find("[data-ready] button").addEventListener("click", () => {
      Object.assign(find("progress"), { hidden: false, max: sum(totals), value: 0 });
      totals = {};
      document.getElementById("restore-time").hidden = find("[data-ready]").hidden = true;
      panel.querySelectorAll(".stat").forEach((stat, index) => {
        stat.querySelector(".stat-label").textContent = ["Reverted", "Undeleted", "Deleted", "Kept"][index];
        stat.querySelector("strong").textContent = "0";
      });
      showFailures(panel, [], 0);
      panel.focus();
      const job = createJob({
        ...common,
        method: "POST",
        token: restoreToken,
        onState(state) {
          find("h2").textContent = RESTORING[state] ?? (skipped(totals) ? "The restore is incomplete" : "The restore has finished");
          find("[data-done]").hidden = state === "running";
        },
      });
      addEventListener("beforeunload", (event) => job.isBusy() && event.preventDefault());
      job.run();
    });
  });
})();
