# Removes a lab: its processes, then its cgroups, mounts and files. First waits for EOF on standard
# input, which the kernel delivers however the lab's creator exits.
# Safe to run twice or concurrently.
#   sh -c THIS reaper DIR LOCK CGROUP CGROUP_MOUNT     (CGROUP_MOUNT empty: not mounted by the lab)
dir=$1 lock=$2 cgroup=$3 cgroup_mount=$4
trap '' HUP INT QUIT TERM PIPE
read -r _never_comes
cd /

# A process may have been forked but not yet joined the cgroup, so kill until the cgroups can be removed.
tries=0
while [ -d "$cgroup" ] && [ "$tries" -lt 3000 ]; do
    echo 1 >"$cgroup/cgroup.kill"
    find "$cgroup" -depth -type d -exec rmdir {} + && break
    sleep 0.01
    tries=$((tries + 1))
done

if [ -n "$cgroup_mount" ]; then
    umount "$cgroup_mount"
    rmdir "$cgroup_mount"
fi
# Fails harmlessly unless the lab mounted a file system for its disks.
umount -l "$dir"
# The hosts' mounts are not visible in this namespace; --one-file-system is an extra safeguard.
rm -rf --one-file-system -- "$dir"
rm -f -- "$lock"
