// Selects objects and folders, and renames, moves, copies or deletes them.
"use strict";

(() => {
  const { addNumbers, createJob, number, plural, showFailures, withQuery } = Rucket.steps;
  const VERBS = { copy: ["Copy", "Copied"], move: ["Move", "Moved"], rename: ["Rename", "Renamed"], delete: ["Delete", "Deleted"] };
  const checked = (name) => [...document.querySelectorAll(`[form=selection][name=${name}]:checked`)].map((box) => decodeURIComponent(box.value));
  const describe = (objects, folders) => [folders && plural(folders, "folder"), objects && plural(objects, "object")].filter(Boolean).join(" and ");

  Rucket.ready("#selection", (form) => {
    const table = form.parentElement.querySelector("table");
    const all = table.querySelector("[data-select-all]");
    const boxes = [...table.querySelectorAll("[form=selection]")];
    table.addEventListener("change", ({ target }) => {
      if (target === all) for (const box of boxes) box.checked = all.checked;
      const [keys, folders, deleted] = ["key", "folder", "deleted"].map((name) => checked(name).length);
      const count = keys + folders + deleted;
      all.checked = count === boxes.length;
      all.indeterminate = count > 0 && !all.checked;
      form.hidden = !count;
      form.dataset.confirmTitle = `Delete ${plural(keys, "object")}?`;
      form.querySelector("strong").textContent = `${describe(keys + deleted, folders)} selected`;
      const applies = { current: keys + folders, objects: keys && !folders, folders, deleted };
      for (const button of form.querySelectorAll("[data-needs]")) button.hidden = button.disabled = !applies[button.dataset.needs];
    });
  });

  function openDialog(dialog, panel, action, { keys, folders }) {
    const find = (selector) => panel.querySelector(selector);
    const [form, status, [verb, past]] = [find("form"), find("[role=status]"), VERBS[action]];
    const fields = form.elements;
    const paths = [...folders, ...keys];
    const [, parent, name] = paths[0].replace(/\/$/, "").match(/^(.*\/|)([^/]*)$/s);
    const common = { panel, errorBox: find("[data-error]"), url: panel.dataset.selection };
    let [total, isCounted, hasStarted, emptyToken] = [0, false, false, ""];

    dialog.querySelector("h2").textContent = `${verb} ${paths.length === 1 ? name : describe(keys.length, folders.length)}`;
    for (const part of panel.querySelectorAll("[data-for]")) part.hidden = !part.dataset.for.includes(action);
    find("[data-new-name]").hidden = paths.length > 1 || action === "delete";
    fields.destination.value = parent;
    fields.new_name.value = name;
    // An input drops line breaks, so an unedited field stands for the original text.
    const [shownParent, shownName] = [fields.destination.value, fields.new_name.value];
    fields.start.textContent = verb;
    if (action === "delete") fields.start.className = "button danger solid";
    form.oninput = () => {
      fields.start.disabled = !isCounted || (action === "delete" && fields.typed.value !== fields.typed.dataset.expected);
    };

    let job = createJob({
      ...common,
      json: { action: "count", keys, folders },
      onStep(step) {
        total += step.object_count;
        emptyToken ||= step.empty_token ?? "";
        status.textContent = `${plural(total, "object")} ${step.next_token ? "so far" : "in total"}.`;
      },
      onState(state) {
        isCounted = state === "done";
        form.oninput();
      },
    });

    function showStep(step, totals) {
      addNumbers(totals, step);
      const { done_count: done, failed_count: failed, kept_count: kept } = totals;
      status.textContent = `${past} ${number(done)} of ${plural(total, "object")}.${kept ? ` Kept ${plural(kept, "newer object")}.` : ""}`;
      Object.assign(find("progress"), { hidden: !step.next_token, max: total || 1, value: done + failed });
      showFailures(panel, step.failures, failed, `could not be ${past.toLowerCase()}`);
      if (step.destination_url && action !== "rename") Object.assign(find("[data-done] a"), { href: step.destination_url, hidden: false });
      const undo = find("[data-undo]");
      if (!step.folder || !step.done_count || !panel.dataset.undoUrl || undo.dataset.last === step.folder) return;
      const href = withQuery(panel.dataset.undoUrl, { prefix: step.folder, time: step.undo_time, "keep-new": true });
      const link = Object.assign(document.createElement("a"), { href, textContent: `Undo the deletion of ${step.folder}` });
      undo.appendChild(document.createElement("li")).append(link);
      undo.dataset.last = step.folder;
      undo.hidden = false;
    }

    form.onsubmit = (event) => {
      event.preventDefault();
      const totals = {};
      hasStarted = true;
      showFailures(panel, [], 0);
      job = createJob({
        ...common,
        json: {
          action,
          keys,
          folders,
          bucket: fields.bucket.value,
          destination: fields.destination.value === shownParent ? parent : fields.destination.value,
          name: fields.new_name.value === shownName ? null : fields.new_name.value,
          empty_token: emptyToken,
        },
        onStep: (step) => showStep(step, totals),
        onState(state) {
          // If nothing succeeded, the user can correct the form.
          form.hidden = state === "running" || state === "stopped" || totals.done_count > 0;
          if (!form.hidden) find("[data-toggle]").hidden = true;
          find("[data-done]").hidden = state !== "done" || !form.hidden;
          (form.hidden ? find(state === "done" ? "[data-done] button" : "[data-toggle]") : fields.start).focus();
        },
      });
      job.run();
    };

    const isChanging = () => hasStarted && job.isBusy();
    addEventListener("beforeunload", (event) => isChanging() && event.preventDefault());
    dialog.onclose = () => {
      job.stop();
      if (isChanging()) dialog.showModal(); // The user must see how far the job got.
      else if (hasStarted && document.getElementById("listing")) location.reload();
      else if (hasStarted) location.assign(withQuery(panel.dataset.folderUrl, { prefix: parent }));
    };
    dialog.showModal();
    const first = { rename: fields.new_name, delete: fields.typed }[action] ?? fields.destination;
    first.focus();
    first.select();
    job.run();
  }

  Rucket.ready("#selection-dialog", (dialog) => {
    const blank = dialog.querySelector("[data-selection]");
    document.addEventListener("click", ({ target }) => {
      const { act, key, folder } = target.closest("[data-act]")?.dataset ?? {};
      if (!act) return;
      const panel = blank.cloneNode(true);
      dialog.querySelector("[data-selection]").replaceWith(panel);
      const one = (path) => (path ? [decodeURIComponent(path)] : []);
      const items = key || folder ? { keys: one(key), folders: one(folder) } : { keys: checked("key"), folders: checked("folder") };
      openDialog(dialog, panel, act, items);
    });
  });
})();
