# Shared by .ci/run and .ci/full. A failed step does not stop the run, and no step can be skipped.
set -uo pipefail
export CI=true # A skipped test fails unless tests/support/allowed_skips.py lists it.
unset PYTHONDONTWRITEBYTECODE # Otherwise, every process would compile its modules again.
unset MAKEFLAGS RUCKET_SIMULATION_SEEDS # The caller's environment must not select tests.
export PYTEST_ADDOPTS=--tb=short # A long traceback can push the error itself out of a truncated log.

passed=0 failed=0 summary=""

# The time limit only ends a hanging step. It allows for empty caches and a slow processor.
step() { # MINUTES NAME COMMAND…
	local limit_s=$(($1 * 60)) name=$2 started=$SECONDS code=0 ending=passed
	shift 2
	printf '\n=== %s\n' "$name"
	# SIGINT comes first, so that tests can stop their servers and report their progress.
	timeout --signal=INT --kill-after=60s "${limit_s}s" "$@" || code=$?
	case $code in
	0) passed=$((passed + 1)) ;;
	124 | 137) ending="FAILED: not done after $limit_s s" ;;
	*) ending="FAILED with exit code $code" ;;
	esac
	[ "$code" = 0 ] || failed=$((failed + 1))
	summary+=$(printf '%5s s  %-40s %s' $((SECONDS - started)) "$name" "$ending")$'\n'
	return "$code"
}

finish() {
	printf '\n=== Summary (%s s)\n%s\nsteps: %s passed, %s failed\n' "$SECONDS" "$summary" "$passed" "$failed"
	exit $((failed > 0))
}
