// Selects objects and folders, and renames, moves, copies or deletes them.
"use strict";

(() => {
  const { addNumbers, createJob, number, plural, showFailures, withQuery } = Rucket.steps;
  const VERBS = { copy: ["Copy", "Copied"], move: ["Move", "Moved"], rename: ["Rename", "Renamed"], delete: ["Delete", "Deleted"], undelete: ["Undelete", "Undeleted"] };
  const checked = (name) => [...document.querySelectorAll(`[form=selection][name=${name}]:checked`)].map((box) => decodeURIComponent(box.value));
  const describe = (objects, folders) => [folders && plural(folders, "folder"), objects && plural(objects, "object")].filter(Boolean).join(" and ");

  Rucket.ready("#selection", (form) => {
    const table = form.parentElement.querySelector("table");
    const all = table.querySelector("[data-select-all]");
    const boxes = [...table.querySelectorAll("[form=selection]")];
    form.querySelector("[data-download]").onclick = downloadSelected;
    table.addEventListener("change", ({ target }) => {
      if (target === all) for (const box of boxes) box.checked = all.checked;
      const [keys, folders, deleted, deletedFolders] = ["key", "folder", "deleted", "deleted_folder"].map((name) => checked(name).length);
      const count = keys + folders + deleted + deletedFolders;
      all.checked = count === boxes.length;
      all.indeterminate = count > 0 && !all.checked;
      form.hidden = !count;
      form.dataset.confirmTitle = `Delete ${plural(keys, "object")}?`;
      form.querySelector("strong").textContent = `${describe(keys + deleted, folders + deletedFolders)} selected`;
      const applies = { current: keys + folders, objects: keys && !folders, folders, deleted: deleted && !deletedFolders, deletedFolders };
      for (const button of form.querySelectorAll("[data-needs]")) button.hidden = button.disabled = !applies[button.dataset.needs];
    });
  });

  // Offers buckets and subfolders while the user types. A failure only leaves the list empty.
  function suggestDestinations(panel, { bucket, destination }) {
    async function fill(input, url) {
      if (input.dataset.source === url) return;
      input.dataset.source = url;
      const values = await Rucket.fetch(url).catch(() => []);
      if (input.dataset.source === url) input.list?.replaceChildren(...values.map((value) => new Option(value, value)));
    }
    function fillFolders() {
      const name = bucket.value.trim();
      if (name !== bucket.defaultValue && ![...bucket.list.options].some(({ value }) => value === name)) return;
      const url = Rucket.url(`/buckets/${name}/objects/destination-folders`);
      fill(destination, String(withQuery(url, { prefix: destination.value.replace(/[^/]*$/, "") })));
    }
    fill(bucket, panel.dataset.bucketsUrl);
    bucket.oninput = destination.oninput = fillFolders;
    fillFolders();
  }

  // The names go into the body of a form, because a URL cannot hold 100 long names.
  function downloadSelected() {
    const form = document.getElementById("download-selected");
    const start = decodeURIComponent(form.dataset.prefix).length;
    form.elements.names.value = JSON.stringify([...checked("folder"), ...checked("key")].map((path) => path.slice(start)));
    form.requestSubmit();
  }

  function openDialog(dialog, panel, action, { keys, folders }) {
    const find = (selector) => panel.querySelector(selector);
    const [form, status, [verb, past]] = [find("form"), find("[role=status]"), VERBS[action]];
    const fields = form.elements;
    const paths = [...folders, ...keys];
    const [, parent, name] = paths[0].replace(/\/$/, "").match(/^(.*\/|)([^/]*)$/s);
    const common = { panel, errorBox: find("[data-error]"), url: panel.dataset.selection };
    let [total, isCounted, hasStarted, isPreviewing, emptyToken] = [0, false, false, false, ""];

    dialog.querySelector("h2").textContent = `${verb} ${paths.length === 1 ? name : describe(keys.length, folders.length)}`;
    for (const part of panel.querySelectorAll("[data-for]")) part.hidden = !part.dataset.for.split(" ").includes(action);
    find("[data-new-name]").hidden = paths.length > 1 || action.endsWith("delete");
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
      json: { action: action === "undelete" ? "count-deleted" : "count", keys, folders },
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

    const deletion = { action: "undo", keys, folders, markers: {} };

    function showStep(step, totals, wasRepeated) {
      addNumbers(totals, step);
      // The job has handled every counted object, so the objects of a lost response are done too.
      if (wasRepeated && !step.next_token) totals.done_count = Math.max(totals.done_count, total - totals.failed_count - (totals.kept_count ?? 0));
      const { done_count: done, failed_count: failed, kept_count: kept } = totals;
      status.textContent = `${past} ${number(done)} of ${plural(total, "object")}.${kept ? ` Kept ${plural(kept, "newer object")}.` : ""}`;
      Object.assign(find("progress"), { hidden: !step.next_token, max: total || 1, value: done + failed });
      showFailures(panel, step.failures, failed, `could not be ${past.toLowerCase()}`);
      if (step.destination_url && action !== "rename") Object.assign(find("[data-done] a"), { href: step.destination_url, hidden: false });
      if (step.deleted_until) Object.assign(deletion, { undo_time: step.undo_time, deleted_until: step.deleted_until });
      Object.assign(deletion.markers, step.markers);
    }

    find("[data-undo] button").onclick = () => {
      const totals = {};
      find("[data-undo]").hidden = true;
      showFailures(panel, [], 0);
      job = createJob({
        ...common,
        json: deletion,
        onStep(step, wasRepeated) {
          addNumbers(totals, step);
          status.textContent = `Undeleted ${wasRepeated ? "at least " : ""}${plural(totals.done_count, "object")}. Later changes were kept.`;
          showFailures(panel, step.failures, totals.failed_count, "could not be undeleted");
        },
        onState(state) {
          find("[data-done]").hidden = state !== "done";
          find(state === "done" ? "[data-done] button" : "[data-toggle]").focus();
        },
      });
      job.run();
    };

    // Finds the objects that would be refused or become public, and asks before anything changes.
    function preview(json) {
      const totals = {};
      job = createJob({
        ...common,
        json: { ...json, is_preview: true },
        onStep(step) {
          addNumbers(totals, step);
          status.textContent = `Checked ${number(totals.done_count + totals.failed_count)} of ${plural(total, "object")}.`;
          showFailures(panel, step.failures, totals.failed_count, `cannot be ${past.toLowerCase()}`);
        },
        async onState(state) {
          form.hidden = state === "running";
          if (form.hidden) return;
          find("[data-toggle]").hidden = true;
          fields.start.focus();
          const { done_count: done, failed_count: failed, public_count: published } = totals;
          if (state !== "done" || !dialog.open || (failed && !done)) return;
          const text = [
            published && `Anyone can read the destination without signing in, so ${plural(published, "private object")} will become public.`,
            failed && `${plural(failed, "object")} cannot be ${past.toLowerCase()} and will be skipped. Cancel to see the reasons.`,
          ].filter(Boolean).join(" ");
          const question = published
            ? { title: `Make ${plural(published, "object")} public?`, label: `${verb} and make public` }
            : { title: `${verb} only ${number(done)} of ${plural(done + failed, "object")}?`, label: `${verb} the rest` };
          if (!text || (await Rucket.confirm({ ...question, text }))) start({ ...json, is_previewed: true });
        },
      });
      job.run();
    }

    form.onsubmit = (event) => {
      event.preventDefault();
      isPreviewing = !action.endsWith("delete");
      Rucket.clearErrors(form);
      showFailures(panel, [], 0);
      (isPreviewing ? preview : start)({
        action,
        keys,
        folders,
        bucket: fields.bucket.value,
        destination: fields.destination.value === shownParent ? parent : fields.destination.value,
        name: fields.new_name.value === shownName ? null : fields.new_name.value,
        empty_token: emptyToken,
      });
    };

    function start(json) {
      const totals = {};
      [hasStarted, isPreviewing] = [true, false];
      showFailures(panel, [], 0);
      job = createJob({
        ...common,
        json,
        onStep: (step, wasRepeated) => showStep(step, totals, wasRepeated),
        onState(state) {
          // If nothing succeeded, the user can correct the form.
          form.hidden = state === "running" || state === "stopped" || totals.done_count > 0 || job.mayHaveActed();
          find("[data-undo]").hidden = action !== "delete" || !("canUndo" in panel.dataset) || state === "running" || !totals.done_count;
          if (!form.hidden) find("[data-toggle]").hidden = true;
          find("[data-done]").hidden = state !== "done" || !form.hidden;
          (form.hidden ? find(state === "done" ? "[data-done] button" : "[data-toggle]") : fields.start).focus();
        },
      });
      job.run();
    }

    const isChanging = () => hasStarted && !isPreviewing && job.isBusy();
    addEventListener("beforeunload", (event) => isChanging() && event.preventDefault());
    dialog.onclose = () => {
      job.stop();
      if (isChanging()) dialog.showModal(); // The user must see how far the job got.
      else if (hasStarted && document.getElementById("listing")) location.reload();
      else if (hasStarted) location.assign(withQuery(panel.dataset.folderUrl, { prefix: parent }));
    };
    dialog.showModal();
    const first = { rename: fields.new_name, delete: fields.typed, undelete: fields.start }[action] ?? fields.destination;
    first.focus();
    const dot = action === "rename" && keys.length ? first.value.lastIndexOf(".") : -1;
    first.setSelectionRange?.(0, dot > 0 ? dot : first.value.length);
    if (action === "copy" || action === "move") suggestDestinations(panel, fields);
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
      const [keys, folders] = (act === "undelete" ? ["deleted", "deleted_folder"] : ["key", "folder"]).map(checked);
      const items = key || folder ? { keys: one(key), folders: one(folder) } : { keys, folders };
      openDialog(dialog, panel, act, items);
    });
  });
})();
