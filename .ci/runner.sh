# shellcheck shell=bash
# Runs and times the steps of .ci/run; source this file after lib.sh. A step NAME is a function `step_NAME`.
#
# A job is a list of steps that run in order, in a process group of their own. Each step records its state in
# $state_dir/NAME, from which the final table is printed.

state_dir=target/ci
keep_going=false
scheduled=()        # every step started so far, in order
declare -A job_pid  # the process group of each unfinished job, by the job's first step

# runner_init: clears the state of the previous run, and arranges for the table to be printed on any exit.
runner_init() {
    rm -rf "$state_dir"
    mkdir -p "$state_dir"
    trap runner_exit EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
}

# time_step NAME: runs one step and records "RESULT START WALL USER SYSTEM". Never call this in a condition, where
# bash would ignore `set -e` inside the step.
time_step() {
    local name=$1 start=$SECONDS code result=ok TIMEFORMAT='%0R %0U %0S'
    printf '\n== %s  (at %s s)\n' "$name" "$start"
    echo "stopped $start - - -" > "$state_dir/$name"
    { time { (set -e; "step_$name") 2>&3 3>&-; }; } 3>&2 2> "$state_dir/$name.time"
    code=$?
    if [ "$stopping" = true ]; then
        result=stopped
    elif [ "$code" != 0 ]; then
        result=FAILED
        echo "FAILED   step $name, with exit code $code"
    fi
    echo "$result $start $(tail -n 1 "$state_dir/$name.time")" > "$state_dir/$name"
    return "$code"
}

# run_job STEP...: the body of a job. It outlives SIGTERM long enough to record the time of the current step.
run_job() {
    local name failed=0 stopping=false
    set +e
    trap 'stopping=true' TERM
    for name in "$@"; do
        time_step "$name"
        failed=$((failed || $?))
        [ "$stopping" = false ] || break
        [ "$failed" = 0 ] || [ "$keep_going" = true ] || break
    done
    return "$failed"
}

# spawn NICENESS STEP...: starts a job. Job control gives it a process group, and keeps bash from making it ignore
# SIGINT, which some tests send to their children.
spawn() {
    scheduled+=("${@:2}")
    set -m
    {
        local pid=$BASHPID
        renice --priority $(($(nice) + $1)) --pid "$pid" > /dev/null
        run_job "${@:2}"
    } < /dev/null &
    set +m
    job_pid[$2]=$!
}

# start NICENESS STEP...: starts a job in the background. Its output is held back until `finish`.
start() {
    spawn "$@" > "$state_dir/$2.log" 2>&1
}

# finish STEP: waits for the job that begins with STEP and prints its output. Exits if it failed, unless --keep-going.
finish() {
    local code=0
    wait "${job_pid[$1]}" || code=$?
    unset "job_pid[$1]"
    [ ! -e "$state_dir/$1.log" ] || cat "$state_dir/$1.log"
    [ "$code" = 0 ] || [ "$keep_going" = true ] || exit 1
}

# run STEP...: runs steps in the foreground.
run() {
    spawn 0 "$@"
    finish "$1"
}

# print_table: prints a row for each scheduled step. Fails unless all of them passed.
print_table() {
    local name result start wall user system cpu total_cpu=0 code=0 row='%-16s %-8s %8s %8s %8s\n'
    # shellcheck disable=SC2059  # the format is a constant
    print_row() { printf "$row" "$@"; }
    echo
    print_row step result "start s" "wall s" "CPU s"
    for name in "${scheduled[@]}"; do
        result="not run" start=- wall=- user=- cpu=-
        [ ! -e "$state_dir/$name" ] || read -r result start wall user system < "$state_dir/$name"
        if [ "$user" != - ]; then
            cpu=$((user + system))
            total_cpu=$((total_cpu + cpu))
        fi
        [ "$result" = ok ] || code=1
        print_row "$name" "$result" "$start" "$wall" "$cpu"
    done
    print_row total "" "" "$SECONDS" "$total_cpu"
    return "$code"
}

# runner_exit: stops the unfinished jobs, giving them 20 s to clean up, then prints the skips and the table.
runner_exit() {
    local code=$? name
    set +e
    for name in "${!job_pid[@]}"; do
        kill -TERM -- "-${job_pid[$name]}" 2> /dev/null
    done
    keep_going=true
    local deadline=$((SECONDS + 20))
    for name in "${!job_pid[@]}"; do
        while kill -0 "${job_pid[$name]}" 2> /dev/null; do
            [ "$SECONDS" -lt "$deadline" ] || kill -KILL -- "-${job_pid[$name]}"
            sleep 0.1
        done
        finish "$name"
    done
    echo
    print_skips
    print_table || [ "$code" != 0 ] || code=1
    exit "$code"
}
