// Dialogs, and the jobs that run in steps: searching, counting and emptying.
"use strict";

(() => {
  const MATCHES_PER_PAGE = 200;
  const { addNumbers, createJob, number, plural, showFailures, withQuery } = Rucket.steps;

  function showUsage(root, totals) {
    const values = [
      number(totals.object_count),
      Rucket.bytes(totals.size_bytes + totals.noncurrent_size_bytes),
      number(totals.noncurrent_count),
      number(totals.delete_marker_count),
    ];
    root.querySelectorAll(".stat strong").forEach((stat, index) => (stat.textContent = values[index]));
  }

  const COUNTING = {
    running: "Counting the objects",
    stopped: "Stopped. The count is incomplete.",
    failed: "The count is incomplete.",
    done: "The count is complete.",
  };

  Rucket.ready("[data-usage]", (panel) => {
    const dialog = panel.closest("dialog");
    let job;
    dialog.addEventListener("close", () => job.stop());
    document.querySelector(`[data-open="${dialog.id}"]`).addEventListener("click", () => {
      if (job?.isBusy()) return;
      const totals = {};
      job = createJob({
        panel,
        errorBox: panel.querySelector("[data-error]"),
        url: panel.dataset.usage,
        onStep(step) {
          addNumbers(totals, step);
          showUsage(panel, totals);
        },
        onState: (state) => (panel.querySelector("[role=status]").textContent = COUNTING[state]),
      });
      job.run();
    });
  });

  Rucket.ready("[data-search]", (panel) => {
    const find = (selector) => panel.querySelector(selector);
    const time = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
    const titles = { running: "Searching", stopped: "Paused", failed: "Failed", done: "Search complete" };
    let [scanned, found, sincePause] = [0, 0, 0];
    createJob({
      panel,
      errorBox: find("[data-error]"),
      url: panel.dataset.search,
      onStep({ matches, scanned_count }) {
        for (const match of matches) {
          const row = find("template").content.firstElementChild.cloneNode(true);
          const link = row.querySelector("a");
          link.href = match.url;
          link.classList.toggle("folder", match.icon === "folder");
          link.firstChild.textContent = match.name;
          link.prepend(Rucket.icon(match.icon));
          row.cells[1].textContent = Rucket.bytes(match.size_bytes);
          row.cells[2].textContent = time.format(new Date(match.modified));
          find("tbody").append(row);
        }
        scanned += scanned_count;
        found += matches.length;
        sincePause += matches.length;
        find("[data-results]").hidden = !found;
        find("[data-progress]").textContent = `${plural(found, "match", "matches")} in ${plural(scanned, "key")}`;
        return sincePause >= MATCHES_PER_PAGE;
      },
      onState(state) {
        if (state === "stopped") sincePause = 0;
        find("[role=status]").textContent = titles[state];
        find("[data-nothing]").hidden = state !== "done" || found > 0;
      },
    }).run();
  });

  function startDeleting(root, token, total) {
    const panel = root.querySelector("[data-deleting]");
    const find = (selector) => panel.querySelector(selector);
    const totals = { deleted_count: 0, deleted_size_bytes: 0, kept_count: 0, failed_count: 0 };
    const titles = { running: "Deleting", stopped: "Stopped", failed: "Interrupted", done: "Finished" };
    const undo = find("[data-undo]");
    panel.hidden = false;
    panel.focus();
    find("progress").max = total;
    const job = createJob({
      panel,
      errorBox: find("[data-error]"),
      url: root.dataset.empty,
      method: "POST",
      token,
      onStep(step, wasRepeated) {
        addNumbers(totals, step);
        const { kept_count: kept, failed_count: failed } = totals;
        if (wasRepeated && !step.next_token) totals.deleted_count = Math.max(totals.deleted_count, total - kept - failed);
        const deleted = totals.deleted_count;
        find("progress").value = step.next_token ? deleted + kept + failed : total;
        find("[data-progress]").textContent = [
          `Deleted ${number(deleted)} of ${number(total)} (${Rucket.bytes(totals.deleted_size_bytes)}).`,
          kept ? `Kept ${number(kept)}.` : "",
          failed ? `Could not delete ${number(failed)}.` : "",
        ].join(" ");
        showFailures(panel, step.failures, failed, "could not be deleted");
        if (undo) undo.href = withQuery(undo.href, { time: step.undo_time, "deleted-until": step.deleted_until });
      },
      onState(state) {
        find("h2").textContent = titles[state];
        find("[data-done]").hidden = state !== "done";
        if (undo) undo.hidden = state === "running" || !totals.deleted_count;
      },
    });
    addEventListener("beforeunload", (event) => job.isBusy() && event.preventDefault());
    job.run();
  }

  Rucket.ready("[data-empty]", (root) => {
    const [panel, form] = [root.querySelector("[data-counting]"), root.querySelector("form")];
    const input = form.querySelector("input");
    const totals = {};
    const total = () => totals.object_count + totals.noncurrent_count + totals.delete_marker_count;
    let token;
    input.addEventListener("input", () => {
      form.querySelector("button").disabled = input.value !== input.dataset.expected;
    });
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      form.hidden = true;
      root.querySelector("nav")?.remove();
      startDeleting(root, token, total());
    });
    createJob({
      panel,
      errorBox: root.querySelector("[data-error]"),
      url: root.dataset.count,
      onStep(step) {
        token = step.empty_token;
        addNumbers(totals, step);
        showUsage(root, totals);
      },
      onState(state) {
        panel.querySelector("[role=status]").textContent = COUNTING[state];
        if (state !== "done") return;
        panel.classList.add("sr-only");
        (total() ? form : root.querySelector("[data-nothing]")).hidden = false;
      },
    }).run();
  });

  Rucket.ready(".pairs", (list) => {
    const template = list.querySelector("template");
    const stored = [...list.querySelectorAll(".pair")];
    list.closest("form").addEventListener("reset", () => {
      list.querySelectorAll(".pair").forEach((row) => row.remove());
      template.before(...stored);
    });
    list.addEventListener("click", ({ target }) => {
      if (target.closest("[data-add-pair]")) {
        template.before(template.content.cloneNode(true));
        template.previousElementSibling.querySelector("input").focus();
      } else if (target.closest("[data-remove-pair]")) {
        target.closest(".pair").remove();
        list.querySelector("[data-add-pair]").focus();
      }
    });
  });

  Rucket.ready("[data-retention]", (form) => {
    const update = () => {
      const mode = form.elements.mode.value;
      form.elements.until.disabled = !mode;
      form.elements.until.required = true;
    };
    form.addEventListener("change", update);
    form.addEventListener("reset", () => setTimeout(update)); // The event precedes the reset.
    update();
  });

  Rucket.ready(".preview > *", (media) => {
    const fail = () => {
      media.parentElement.hidden = true;
      media.parentElement.nextElementSibling.hidden = false;
    };
    media.addEventListener("error", fail);
    if (media.error) fail();
    else if (media.complete) media.decode().catch(fail);
  });
})();
