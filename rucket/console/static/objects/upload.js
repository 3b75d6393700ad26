// Uploads files and folders through the console. Large files are sent in parts. A failed request is
// retried automatically, and a manual retry continues with the missing parts.
"use strict";

Rucket.ready("#uploads", (panel) => {
  const PART_BYTES_MIN = 8 * 1024 ** 2;
  const PARTS_MAX = 10_000;
  const FILES_AT_ONCE = 4;
  const REQUESTS_AT_ONCE = 4; // Browsers open six connections, and the page needs some too.
  const RETRY_DELAYS_MS = [500, 2000, 5000, 10_000];
  const SILENCE_MS_MAX = 120_000;
  const ROWS_MAX = 100;

  const find = (selector) => panel.querySelector(selector);
  const prefix = decodeURIComponent(panel.dataset.prefix);
  const plural = (count) => `${count.toLocaleString("en-US")} ${count === 1 ? "file" : "files"}`;
  const failure = (message, status, code) => Object.assign(new Error(message), { status, code });

  // Each upload is waiting, active, done, failed or exists. Cancelled uploads are removed.
  const uploads = new Set();
  const queue = [];
  let [activeCount, scanCount, isRenderDue, isListingStale] = [0, 0, false, false];
  let generation = 0;
  const needsSignIn = () => [...uploads].some(({ state, status }) => state === "failed" && status === 401);

  const CRC_TABLE = Int32Array.from({ length: 256 }, (_, value) => {
    for (let bit = 0; bit < 8; bit++) value = value & 1 ? 0xedb88320 ^ (value >>> 1) : value >>> 1;
    return value;
  });

  async function crc32(blob) {
    const slice = 1024 ** 2;
    let crc = -1;
    for (let start = 0; start < blob.size; start += slice) {
      const data = new Uint8Array(await blob.slice(start, start + slice).arrayBuffer());
      for (let index = 0; index < data.length; index++) {
        crc = CRC_TABLE[(crc ^ data[index]) & 255] ^ (crc >>> 8);
      }
    }
    return btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (~crc >>> shift) & 255)));
  }

  let freeRequests = REQUESTS_AT_ONCE;
  const waitingRequests = [];

  async function inTurn(work) {
    if (freeRequests) freeRequests--;
    else await new Promise((resolve) => waitingRequests.push(resolve));
    try {
      return await work();
    } finally {
      if (waitingRequests.length) waitingRequests.shift()();
      else freeRequests++;
    }
  }

  function address(upload, query = {}, path = "") {
    const all = { key: prefix + upload.path, type: upload.file.type, ...query };
    if (upload.id) all.upload = upload.id;
    if (upload.replaces) all.replace = 1;
    return `${panel.dataset.url}${path}?${new URLSearchParams(all)}`;
  }

  // Only XMLHttpRequest reports the progress of a request body.
  function send(upload, method, url, body, onProgress) {
    const { signal } = upload.controller;
    signal.throwIfAborted();
    return new Promise((resolve, reject) => {
      const request = new XMLHttpRequest();
      const abort = () => request.abort();
      let timer = setTimeout(abort, SILENCE_MS_MAX);
      signal.addEventListener("abort", abort);
      request.open(method, url);
      request.responseType = "json";
      for (const header of Object.entries(Rucket.headers())) request.setRequestHeader(...header);
      request.upload.onprogress = ({ loaded }) => {
        clearTimeout(timer);
        timer = setTimeout(abort, SILENCE_MS_MAX);
        onProgress?.(loaded);
      };
      request.onloadend = () => {
        clearTimeout(timer);
        signal.removeEventListener("abort", abort);
        const { status, response } = request;
        if (status === 200 && response) resolve(response);
        else reject(failure(messageOf(status, response), status, response?.error?.code));
      };
      request.send(body);
    });
  }

  function messageOf(status, response) {
    if (status === 401) return "Your session has ended. Sign in again in another tab, and then retry here.";
    if (response?.error) return response.error.message;
    if (status === 413) return "A proxy refused the request as too large. Raise its body size limit (client_max_body_size in nginx).";
    return status ? `The request failed with status ${status}.` : "The connection was interrupted.";
  }

  async function withRetries(upload, attempt) {
    for (const delay of RETRY_DELAYS_MS) {
      try {
        return await attempt();
      } catch (error) {
        if (error.code === "InvalidCsrfToken" && (await Rucket.refreshToken())) continue;
        const isTransient = [0, 408, 429].includes(error.status) || error.status >= 500 || error.code === "RequestTimeout";
        if (!isTransient || upload.controller.signal.aborted) throw error;
        upload.wasInterrupted = true;
        await new Promise((resolve) => setTimeout(resolve, delay));
      }
    }
    return attempt();
  }

  function sendData(upload, blob, query) {
    let counted = 0;
    const count = (loaded) => {
      upload.sentBytes += loaded - counted;
      counted = loaded;
      scheduleRender();
    };
    return withRetries(upload, () => inTurn(async () => {
      try {
        upload.controller.signal.throwIfAborted();
        const checksum = await crc32(blob);
        const url = address(upload, { ...query, crc32: checksum });
        const { etag } = await send(upload, "PUT", url, blob, count);
        count(blob.size);
        return { etag, crc32: checksum };
      } catch (error) {
        count(0);
        throw error;
      }
    }));
  }

  async function sendParts(upload) {
    const { file } = upload;
    const size = Math.max(PART_BYTES_MIN, Math.ceil(file.size / PARTS_MAX));
    const post = (path, body) => withRetries(upload, () => send(upload, "POST", address(upload, {}, path), body));
    if (!upload.id) {
      upload.id = (await post("")).upload;
      upload.parts = Array(Math.ceil(file.size / size)).fill(null);
    }
    const missing = upload.parts.flatMap((part, index) => (part ? [] : [index]));
    const errors = [];
    await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, async () => {
      while (missing.length && !errors.length) {
        const index = missing.shift();
        const blob = file.slice(index * size, (index + 1) * size);
        try {
          upload.parts[index] = await sendData(upload, blob, { part: index + 1 });
        } catch (error) {
          errors.push(error);
        }
      }
    }));
    if (errors.length) throw errors[0];
    await post("/complete", JSON.stringify(upload.parts));
    upload.id = null;
  }

  // If a response was lost, the retry finds the object that the first attempt has stored. A
  // multipart upload is not affected, because completing it again succeeds.
  function conflictMessage({ wasInterrupted, file }) {
    return wasInterrupted && file.size <= PART_BYTES_MIN
      ? "The upload was interrupted, and an object with this name now exists. It may be this file. Replace it to be sure."
      : "An object with this name already exists.";
  }

  async function run(upload) {
    Object.assign(upload, { state: "active", controller: new AbortController() });
    activeCount++;
    try {
      if (upload.file.size > PART_BYTES_MIN) await sendParts(upload);
      else await sendData(upload, upload.file);
      upload.state = "done";
      isListingStale = true;
    } catch (error) {
      const exists = error.code === "PreconditionFailed";
      const isFolder = upload.path.endsWith("/");
      upload.state = exists ? (isFolder ? "done" : "exists") : "failed";
      upload.status = error.status;
      upload.message = exists ? conflictMessage(upload) : error.message;
      if (error.code === "NoSuchUpload") Object.assign(upload, { id: null, sentBytes: 0 });
    }
    activeCount--;
    if (!uploads.has(upload)) discardParts(upload);
    advance();
  }

  function advance() {
    while (queue.length && activeCount < FILES_AT_ONCE) {
      const upload = queue.shift();
      if (uploads.has(upload)) run(upload);
    }
    scheduleRender();
    // Without a session, the refresh would leave this page and discard the failed uploads.
    if (isListingStale && !activeCount && !scanCount && !needsSignIn() && document.getElementById("listing")) {
      isListingStale = false;
      htmx.ajax("get", location.href, { target: "#listing", select: "#listing", swap: "outerHTML" });
    }
  }

  function enqueue(upload) {
    upload.replaces ||= upload.state === "exists";
    upload.state = "waiting";
    uploads.add(upload);
    queue.push(upload);
    advance();
  }

  const add = (file, path) => enqueue({ file, path, sentBytes: 0 });

  function discardParts(upload) {
    if (!upload.id) return;
    const options = { method: "DELETE", headers: Rucket.headers(), keepalive: true };
    fetch(address(upload), options).catch(() => {}); // The parts then appear under "Unfinished uploads".
    upload.id = null;
  }

  function cancel(upload) {
    uploads.delete(upload);
    upload.row?.remove();
    if (upload.state === "active") upload.controller.abort();
    discardParts(upload); // If the page is closing, nothing runs after this handler.
    scheduleRender();
  }

  function scheduleRender() {
    if (!isRenderDue) setTimeout(render, 100);
    isRenderDue = true;
  }

  function setText(element, text) {
    if (element.textContent !== text) element.textContent = text;
  }

  function renderRow(upload) {
    if (!upload.row) {
      upload.row = find("template").content.firstElementChild.cloneNode(true);
      upload.row.querySelector("[data-name]").textContent = upload.path;
      upload.row.querySelector("[data-again]").onclick = () => upload.state !== "waiting" && upload.state !== "active" && enqueue(upload);
      const button = upload.row.querySelector("[data-cancel]");
      button.setAttribute("aria-label", `Cancel the upload of ${upload.path}`);
      button.onclick = () => cancel(upload);
      find("ul").append(upload.row);
    }
    const { row, state, sentBytes, file } = upload;
    const [progress, again] = [row.querySelector("progress"), row.querySelector("[data-again]")];
    const isActive = state === "active";
    row.className = state;
    progress.hidden = !isActive;
    progress.value = sentBytes / (file.size || 1);
    again.hidden = isActive;
    setText(again, state === "exists" ? "Replace" : "Retry");
    setText(row.querySelector("[data-status]"), isActive ? `${Rucket.bytes(sentBytes)} of ${Rucket.bytes(file.size)}` : upload.message);
  }

  function render() {
    isRenderDue = false;
    const counts = { waiting: 0, active: 0, done: 0, failed: 0, exists: 0 };
    let [sent, total, rowCount] = [0, 0, 0];
    for (const upload of uploads) {
      counts[upload.state]++;
      sent += upload.sentBytes;
      total += upload.file.size;
      if (upload.state !== "waiting" && upload.state !== "done" && rowCount++ < ROWS_MAX) {
        renderRow(upload);
      } else if (upload.row) {
        upload.row.remove();
        upload.row = null;
      }
    }
    const isBusy = counts.waiting + counts.active + scanCount > 0;
    const problems = counts.failed + counts.exists;
    panel.hidden = !uploads.size;
    find("[data-busy-hint]").hidden = !isBusy;
    find("[data-sign-in]").hidden = !needsSignIn();
    setText(find("h2"), isBusy ? "Uploading" : problems ? `${plural(problems)} not uploaded` : "Upload complete");
    setText(find("[data-summary]"), `${counts.done.toLocaleString("en-US")} of ${plural(uploads.size)}, ${Rucket.bytes(sent)} of ${Rucket.bytes(total)}`);
    setText(find("[data-all=cancel]"), isBusy ? "Cancel all" : "Close");
    find("[data-all=replace]").hidden = counts.exists < 2;
    find("[data-all=retry]").hidden = counts.failed < 2;
    find("progress").value = total ? sent / total : counts.done / (uploads.size || 1);
    find("progress").className = isBusy ? "" : problems ? "warning" : "success";
  }

  // Adds a dropped file, or everything in a dropped folder. An empty folder gets a marker object.
  async function scan(entry, path, started) {
    if (started !== generation) return;
    try {
      if (entry.isFile) return add(await new Promise((...settle) => entry.file(...settle)), path);
      const reader = entry.createReader();
      for (let isFirst = true; ; isFirst = false) {
        const children = await new Promise((...settle) => reader.readEntries(...settle));
        if (!children.length) return isFirst && add(new Blob(), `${path}/`);
        for (const child of children) await scan(child, `${path}/${child.name}`, started);
      }
    } catch (error) {
      Rucket.toast(`${path} could not be read: ${error.message}`, "danger");
    }
  }

  const target = document.querySelector(".drop-target");
  const hasFiles = (event) => event.dataTransfer.types.includes("Files");
  let dragDepth = 0;
  addEventListener("dragenter", (event) => hasFiles(event) && (target.hidden = ++dragDepth < 1));
  addEventListener("dragleave", (event) => hasFiles(event) && (target.hidden = --dragDepth < 1));
  addEventListener("dragover", (event) => hasFiles(event) && event.preventDefault());
  addEventListener("drop", async (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    [dragDepth, target.hidden] = [0, true];
    // The items are readable only until the first `await`.
    const items = [...event.dataTransfer.items].filter((item) => item.kind === "file");
    const dropped = items.map((item) => [item.webkitGetAsEntry(), item.getAsFile()]);
    const started = generation;
    scanCount++;
    for (const [entry, file] of dropped) {
      if (entry?.isDirectory) await scan(entry, entry.name, started);
      else add(file, file.name);
    }
    scanCount--;
    advance();
  });

  for (const input of document.querySelectorAll("input[type=file]")) {
    input.addEventListener("change", () => {
      for (const file of input.files) add(file, file.webkitRelativePath || file.name);
      find("[data-folder-hint]").hidden &&= !input.webkitdirectory;
      input.value = "";
    });
  }

  document.addEventListener("click", (event) => {
    const { pick, all } = event.target.closest("button")?.dataset ?? {};
    if (pick) document.getElementById(pick).click();
    if (all === "cancel") generation++;
    for (const upload of all ? [...uploads] : []) {
      if (all === "cancel") cancel(upload);
      else if (upload.state === (all === "replace" ? "exists" : "failed")) enqueue(upload);
    }
  });

  // Leaving the page would end the uploads, so the user continues to browse in another tab.
  function keepPage(element) {
    if (!element || element.target || !(activeCount + scanCount)) return;
    element.target = "_blank";
    setTimeout(() => element.removeAttribute("target"));
  }
  document.addEventListener("click", ({ target }) => keepPage(target.closest("a[href]:not([href^='#'])")));
  document.addEventListener("submit", ({ target }) => keepPage(target.closest("form[role=search]")));

  const isUnfinished = () => scanCount || [...uploads].some(({ state }) => state !== "done");
  addEventListener("beforeunload", (event) => isUnfinished() && event.preventDefault());
  addEventListener("pagehide", () => [...uploads].forEach(cancel));
});
