# Kills loopback daemons and removes their directories once standard input is closed, which the
# kernel does however their parent exits. Until then, it reads the running daemons from standard input:
# `+ PID` (started) and `- PID` (exited and reaped).
#   sh -c THIS keeper DIR...
trap '' HUP INT QUIT TERM PIPE
alive=' '
while read -r sign pid; do
    case $sign in
        +) alive="$alive$pid " ;;
        -) alive="${alive%% "$pid" *} ${alive#* "$pid" }" ;;
    esac
done
for pid in $alive; do
    kill -9 "$pid"
done
# A daemon that is still exiting may create another file.
tries=0
while ! rm -rf -- "$@" && [ "$tries" -lt 100 ]; do
    sleep 0.05
    tries=$((tries + 1))
done
