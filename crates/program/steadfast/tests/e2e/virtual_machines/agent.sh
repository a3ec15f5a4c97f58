#!/bin/sh
# An OCF agent for a simulated guest. The guest runs on node N while /srv/shared/guest/on-N exists. Every action that
# changes it is appended to the file `log`. The file `hold` delays `migrate_to`, and `refuse` makes it fail.
dir=/srv/shared/guest
me=$OCF_RESKEY_CRM_meta_on_node source=${OCF_RESKEY_CRM_meta_migrate_source-} target=${OCF_RESKEY_CRM_meta_migrate_target-}
case $1 in
meta-data)
    echo '<resource-agent name="Guest"><version>1.0</version><parameters/><actions>'
    for action in start stop monitor migrate_to migrate_from meta-data; do
        echo "<action name=\"$action\" timeout=\"60s\"/>"
    done
    echo '</actions></resource-agent>'
    exit 0
    ;;
monitor)
    [ -e "$dir/on-$me" ] || exit 7
    exit 0
    ;;
esac
echo "$1 on $me${source:+ from $source to $target}" >>$dir/log
case $1 in
start)
    ! ls $dir/on-* 2>/dev/null || echo "started twice" >>$dir/log
    touch "$dir/on-$me"
    ;;
stop) rm -f "$dir/on-$me" ;;
migrate_to)
    while [ -e $dir/hold ]; do sleep 0.05; done
    if [ -e $dir/refuse ]; then
        echo "ocf-exit-reason:the target refused the guest" >&2
        exit 1
    fi
    mv "$dir/on-$me" "$dir/on-$target"
    ;;
migrate_from) [ -e "$dir/on-$me" ] ;;
*) exit 3 ;;
esac
