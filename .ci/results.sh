# Records the result of each step of .ci/full, so that a run can resume and its status can be shown.
# The fields of a line are: time, step, code, commit, seed, duration in seconds, outcome.
results=dist/ci-full/results.tsv

# Prints the ID of a Git tree with all files of the checkout, including uncommitted changes.
# Documents count too, because tests run the manual's commands.
current_code() (
	GIT_INDEX_FILE=$(mktemp --dry-run)
	export GIT_INDEX_FILE
	trap 'rm -f "$GIT_INDEX_FILE"' EXIT
	git read-tree HEAD && git add --all && git write-tree
)

record() { # STEP CODE SEED DURATION-S OUTCOME
	local commit
	commit=$(git rev-parse --short HEAD)
	[ "$2" = "$(git rev-parse 'HEAD^{tree}')" ] || commit+=+changes
	mkdir -p "${results%/*}"
	printf '%s\t%s\t%s\t%s\t%s\t%s\t%s\n' "$(date --utc +%FT%TZ)" "$1" "$2" "$commit" "${@:3}" >>"$results"
}

# Prints the step's last line for that code, or else its last line for any code.
last_result() { # STEP CODE
	[ ! -e "$results" ] || awk -F '\t' -v step="$1" -v code="$2" \
		'$2 == step && NF == 7 { any = $0; if ($3 == code) same = $0 } END { print same ? same : any }' "$results"
}

has_passed() { # STEP CODE
	[ "$(last_result "$1" "$2" | cut -f 3,7)" = "$2"$'\t'passed ]
}

run_and_record() { # STEP CODE SEED
	# This line remains if the run is killed.
	record "$1" "$2" "$3" - "not finished"
	run_step "$1"
	[ "$(current_code)" = "$2" ] || outcome+=", but files changed during the step"
	record "$1" "$2" "$3" "$duration_s" "$outcome"
}

# Runs the selected steps of one lane that have not passed on the current code.
run_lane() { # LANE SEED AGAIN
	local name code step_seed
	for name in "${selected[@]}"; do
		[ "${lane_of[$name]}" = "$1" ] || continue
		code=$(current_code) || exit 2
		[[ $name == fresh-* ]] && step_seed=$2 || step_seed=fixed
		if [ -z "$3" ] && has_passed "$name" "$code"; then
			summary+=$(printf '%7s  %-28s %s' "" "$name" "passed earlier on this code")$'\n'
		else
			run_and_record "$name" "$code" "$step_seed"
		fi
	done
}

# Runs the steps that need the whole machine, and then the two lanes side by side.
resume() { # SEED AGAIN
	local number pids=() work=${results%/*}
	run_lane "" "$@"
	mkdir -p "$work"
	for number in 1 2; do
		rm -f "$work/lane-$number"
		(
			passed=0 failed=0 summary=""
			run_lane $number "$@" &> >(trap '' INT; sed --unbuffered "s/^/[$number] /")
			printf '((passed += %s, failed += %s)); summary+=%q\n' "$passed" "$failed" "$summary" >"$work/lane-$number"
		) &
		pids+=($!)
	done
	# Background processes ignore Ctrl-C.
	trap 'kill "${pids[@]}" 2>/dev/null; wait; exit 130' INT TERM
	wait "${pids[@]}"
	trap - INT TERM
	for number in 1 2; do source "$work/lane-$number" || exit 2; done
}

# Fails unless all selected steps have passed on the current code.
show_status() {
	local name code time tested commit seed duration result row='%-28s  %-18s %-11s %8s  %s\n' open=()
	code=$(current_code) || exit 2
	printf "$row" step commit seed duration result
	for name in "${selected[@]}"; do
		IFS=$'\t' read -r time _ tested commit seed duration result < <(last_result "$name" "$code")
		if [ -z "$time" ]; then
			commit=- seed=- duration=- result="not run"
		elif [ "$tested" != "$code" ]; then
			result="outdated ($result on other code)"
		fi
		[ "$duration" = - ] || duration+=" s"
		[ "$result" = passed ] || open+=("$name")
		printf "$row" "$name" "$commit" "$seed" "$duration" "$result"
	done
	printf '\n%s of %s steps have not passed on the current code.\n' ${#open[@]} ${#selected[@]}
	[ ${#open[@]} = 0 ]
}
