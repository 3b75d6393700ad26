"""The pages for browsing and managing the objects in a bucket."""

from rucket.console.pages.objects import (
    archives,
    browsing,
    deleting,
    details,
    editing,
    reading,
    restoring,
    restricted,
    searching,
    selections,
    unfinished,
    uploads,
    versions,
)
from rucket.console.sections import Section, delete, get, post, put

_BASE = "/buckets/{bucket}/objects"

SECTION = Section(
    routes=[
        get(_BASE, browsing.browse),
        post(f"{_BASE}/folder", browsing.create_folder),
        get(f"{_BASE}/usage", browsing.usage_step),
        get(f"{_BASE}/search", searching.search_page),
        get(f"{_BASE}/search/step", searching.search_step),
        get(f"{_BASE}/details", details.show_object),
        get(f"{_BASE}/text", reading.text_preview),
        get(f"{_BASE}/download", reading.download),
        post(f"{_BASE}/share", reading.share),
        get(f"{_BASE}/zip", archives.download_folder),
        get(f"{_BASE}/versions", restricted.optional_panel(versions.list_versions, "the versions")),
        post(f"{_BASE}/restore", versions.restore),
        post(f"{_BASE}/undelete", versions.undelete),
        post(f"{_BASE}/tags", editing.save_tags),
        post(f"{_BASE}/metadata", editing.save_metadata),
        post(f"{_BASE}/retention", editing.save_retention),
        post(f"{_BASE}/legal-hold", editing.save_legal_hold),
        post(f"{_BASE}/delete", deleting.delete_object),
        post(f"{_BASE}/delete-selected", deleting.delete_selected),
        post(f"{_BASE}/undelete-selected", deleting.undelete_selected),
        post(f"{_BASE}/selection", selections.selection_step),
        get(f"{_BASE}/rewind", restoring.restore_page),
        get(f"{_BASE}/rewind/step", restoring.restore_step),
        post(f"{_BASE}/rewind/step", restoring.restore_step),
        get(f"{_BASE}/empty", deleting.empty_page),
        post(f"{_BASE}/empty", deleting.empty_step),
        put(f"{_BASE}/upload", uploads.put_data),
        post(f"{_BASE}/upload", uploads.start_upload),
        post(f"{_BASE}/upload/complete", uploads.complete_upload),
        delete(f"{_BASE}/upload", uploads.abort_upload),
        get(f"{_BASE}/unfinished", unfinished.list_uploads),
        post(f"{_BASE}/unfinished/abort", unfinished.abort),
    ],
    navigation=[],
)
