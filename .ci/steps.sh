# Shared by .ci/run and .ci/full, which declare their steps and then run them. A failed step does not stop the run.
set -uo pipefail
export CI=true # A skipped test fails unless tests/support/allowed_skips.py lists it.
unset PYTHONDONTWRITEBYTECODE # Otherwise, every process would compile its modules again.
unset MAKEFLAGS RUCKET_SIMULATION_SEEDS SHARD # The caller's environment must not select tests.
export PYTEST_ADDOPTS=--tb=short # A long traceback can push the error itself out of a truncated log.

declared=() selected=()
declare -A minutes_of command_of lane_of
lane="" # The steps that are declared while this is set run beside the steps of other lanes.
passed=0 failed=0 summary="" outcome="" duration_s=0

# The time limit only ends a hanging step. It allows for empty caches and a slow processor.
step() { # MINUTES NAME COMMAND…
	declared+=("$2")
	minutes_of[$2]=$1
	lane_of[$2]=$lane
	command_of[$2]=$(printf '%q ' "${@:3}")
}

# Sets `selected`. A name also selects the steps that begin with it, so `slow` selects `slow-1`.
# The default is all steps outside the parts `extended` and `fresh`.
select_steps() { # [NAME…]
	local name wanted
	for wanted; do
		[[ " ${declared[*]} " == *" $wanted"[\ -]* ]] && continue
		echo "There is no step or part named '$wanted'. Choose from: ${declared[*]}" >&2
		exit 2
	done
	for name in "${declared[@]}"; do
		[[ $# = 0 && $name =~ ^(extended|fresh)- ]] && continue
		for wanted in "${@:-$name}"; do
			[[ $name- == "$wanted"-* ]] && selected+=("$name") && break
		done
	done
	return 0
}

# Sets `outcome` and `duration_s`.
run_command() { # MINUTES NAME COMMAND…
	local limit_s=$(($1 * 60)) name=$2 started=$SECONDS code=0 pid
	shift 2
	printf '\n=== %s\n' "$name"
	# SIGINT comes first, so that tests can stop their servers and report their progress.
	timeout --signal=INT --kill-after=60s "${limit_s}s" "$@" &
	pid=$!
	# `timeout` has its own process group, which Ctrl-C does not reach.
	trap 'kill -INT $pid; wait $pid; exit 130' INT TERM
	wait $pid || code=$?
	trap - INT TERM
	case $code in
	0) outcome=passed ;;
	124 | 137) outcome="FAILED: not done after $limit_s s" ;;
	*) outcome="FAILED with exit code $code" ;;
	esac
	duration_s=$((SECONDS - started))
	if [ $code = 0 ]; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
	summary+=$(printf '%5s s  %-28s %s' "$duration_s" "$name" "$outcome")$'\n'
	return $code
}

run_step() { # NAME
	run_command "${minutes_of[$1]}" "$1" bash -c "exec ${command_of[$1]}"
}

prepare() { # [PART…]
	run_command 15 packages .ci/packages "$@"
	run_command 10 setup make setup || finish
}

finish() {
	printf '\n=== Summary (%s s)\n%s\nsteps: %s passed, %s failed\n' "$SECONDS" "$summary" "$passed" "$failed"
	exit $((failed > 0))
}

run_steps() { # [NAME…]
	local name
	select_steps "$@"
	prepare
	for name in "${selected[@]}"; do run_step "$name"; done
	finish
}
