"""The Operations pages: the state of the region, its nodes, problems, metrics and jobs."""

from rucket.console.pages.operations import conflicts, jobs, limits, nodes, overview, time_series
from rucket.console.sections import NavItem, Section, get, post

SECTION = Section(
    routes=[
        get("/operations", overview.show_overview),
        get("/operations/status", overview.show_status),
        get("/operations/problems", overview.show_problems),
        get("/operations/problems/list", overview.list_problems),
        get("/operations/nodes", nodes.show_nodes),
        get("/operations/node-list", nodes.list_nodes),
        get("/operations/nodes/{name}", nodes.show_node),
        get("/operations/nodes/{name}/status", nodes.show_status),
        get("/operations/nodes/{name}/stop-check", nodes.check_stop),
        get("/operations/metrics", time_series.show_metrics),
        get("/operations/metrics/charts", time_series.show_charts),
        get("/operations/jobs", jobs.show_jobs),
        get("/operations/jobs/list", jobs.list_jobs),
        post("/operations/jobs/{name}/pause", jobs.pause_job),
        post("/operations/jobs/{name}/resume", jobs.resume_job),
        post("/operations/jobs/{name}/start", jobs.start_job),
        get(conflicts.PATH, conflicts.show_conflicts),
        post(f"{conflicts.PATH}/restore", conflicts.restore_version),
        post(f"{conflicts.PATH}/discard", conflicts.discard_versions),
        get(limits.PATH, limits.show_limits),
        post(limits.PATH, limits.choose_tenant),
        get(f"{limits.PATH}/reached", limits.list_reached),
        get(f"{limits.PATH}/edit", limits.show_tenant),
        post(f"{limits.PATH}/edit", limits.save_tenant),
        get("/buckets/{bucket}/size-history", time_series.show_bucket_size),
    ],
    actions=[
        *("admin:SetAccountQuota", "admin:SetAccountRateLimits", "admin:SetUserRateLimits"),
        *("admin:CheckOkToStop", "admin:RestoreConflict", "admin:EraseConflicts"),
    ],
    navigation=[
        NavItem(
            label,
            path,
            icon=icon,
            group="Operations",
            order=order,
            for_operators=True,
            action=action,
        )
        for order, (label, path, icon, action) in enumerate(
            [
                ("Overview", "/operations", "gauge", "admin:GetOverview"),
                ("Nodes", "/operations/nodes", "server", "admin:GetOverview"),
                ("Problems", "/operations/problems", "triangle-alert", "admin:ListProblems"),
                ("Conflicts", conflicts.PATH, "globe", "admin:ListConflicts"),
                ("Metrics", "/operations/metrics", "chart-line", "admin:GetHistory"),
                ("Jobs", "/operations/jobs", "list-checks", "admin:ListJobs"),
                ("Limits", limits.PATH, "ban", "admin:ListRateLimits"),
            ]
        )
    ],
)
