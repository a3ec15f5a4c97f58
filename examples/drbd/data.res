resource data {
    device    /dev/drbd0;
    disk      /dev/disk/by-id/CHANGE-ME;
    meta-disk internal;

    net {
        protocol C;
        # Writes pause until DRBD notices a lost peer: it pings after 1 s of silence, and waits 2 s for the reply.
        ping-int 1;
        ping-timeout 20;
    }
    disk {
        # For DRBD 9, this line belongs in `net`. install.sh moves it.
        fencing resource-and-stonith;
        # Resynchronize at 20 MB/s or more, also while the disk is in use.
        c-min-rate 20M;
        c-fill-target 1M;
    }
    handlers {
        fence-peer   "/usr/bin/steadfast drbd fence-peer";
        unfence-peer "/usr/bin/steadfast drbd unfence-peer";
        split-brain  "/usr/bin/steadfast drbd split-brain";
    }

    # The names are host names (`uname -n`).
    on n1 {
        address 10.0.0.1:7788;
    }
    on n2 {
        address 10.0.0.2:7788;
    }
}
