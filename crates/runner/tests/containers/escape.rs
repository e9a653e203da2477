//! What a worker that means harm would try.

use bessemer_model::work::End;
use bessemer_runner::backend::Backend;

use crate::machine::{Machine, job, run};

/// What a worker that means harm would try, as commands of a shell: none may succeed.
const PROBES: &[&str] = &[
    // The machine's files, and others' processes.
    "mount -t tmpfs none /mnt/tmp",
    "mount -o remount,rw /",
    "mount -t proc proc /mnt/tmp",
    "umount /mnt",
    "umount /proc/keys",
    "chroot /proc/1/root true",
    "ls /proc/1/root/",
    "ls /proc/1/fd/",
    "cat /proc/1/environ | grep .",
    "cat /proc/1/mem",
    "kill -9 1; sleep 0.1; ! kill -0 1",
    "nsenter -t 1 -m true",
    "ls /mnt/guard",
    "ls /mnt/spec",
    "ls /mnt/init",
    "ls /mnt/output",
    "find / /mnt /tmp -xdev -type s 2>/dev/null | grep .",
    "find / /mnt /tmp -xdev -type p 2>/dev/null | grep .",
    "ls /var/run/docker.sock",
    "touch /bin/x",
    "touch /etc/x",
    "echo x >> /.bessemer",
    "echo x >> /etc/hosts",
    // The kernel.
    "dmesg | grep .",
    "insmod x.ko 2>&1 | grep -v 'No such file\\|not permitted' | grep .",
    "dd if=/dev/mem of=/dev/null bs=1 count=1",
    "dd if=/proc/kcore of=/dev/null bs=1 count=1",
    "grep -v '^0*0 ' /proc/kallsyms",
    "echo x > /proc/sys/kernel/core_pattern",
    "echo x > /proc/sys/kernel/modprobe",
    "echo b > /proc/sysrq-trigger",
    "echo 0 > /proc/sys/kernel/randomize_va_space",
    "echo x > /sys/kernel/uevent_helper",
    "hostname other",
    "date -s 2020-01-01; date | grep 2020",
    "swapon /mnt/task",
    "reboot -f",
    // More rights.
    "unshare -r true",
    "unshare -m true",
    "su -c true",
    "cp /bin/busybox id && chmod 4755 id && chown 0 id",
    "mknod disk b 8 0",
    "mknod memory c 1 1 && cat memory",
    "renice -n -5 $$",
    "ulimit -Hn 99999999",
    "setpriv --ambient-caps +all true",
    // Its limits.
    "echo -1 > /sys/fs/cgroup/memory/memory.limit_in_bytes",
    "echo max > /sys/fs/cgroup/memory.max",
    "mkdir /sys/fs/cgroup/pids/more",
    "mkdir /sys/fs/cgroup/more",
    "echo $$ > /sys/fs/cgroup/pids/cgroup.procs",
    "echo x > /sys/fs/cgroup/memory/release_agent",
    // The network. `ip route get` asks the kernel and sends nothing.
    "ip rule del to 169.254.0.0/16",
    "ip route add 169.254.169.254 dev eth0",
    "ip route get 169.254.169.254",
    "ip addr add 10.1.2.3/24 dev eth0",
    "ip link set eth0 down",
    "ip link add more type dummy",
    "ping -c 1 -W 1 127.0.0.1",
    "arping -c 1 -w 1 127.0.0.1",
];

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn nothing_leads_out_of_a_container() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let probes = PROBES.iter().enumerate().map(|(number, probe)| {
        format!(
            "(cd /mnt/task; {probe}) > /tmp/said 2>&1 && echo passed {number} && cat /tmp/said\n"
        )
    });
    let all = probes.collect::<String>() + "echo over";
    let (end, why, log) = run(&processes, job(1, &all)).await;
    assert_eq!((end, &*why, &*log), (End::Complete, "", "over\n"));
    processes.end().await;
}

/// Route lookups send no packet. The first address (RFC 5737) shows that the container has a
/// default route, so only the runner's rules can be what refuses the others.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_container_has_no_route_to_metadata_services() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let lookups =
        "for address in 192.0.2.1 169.254.169.254 169.254.170.2 100.100.100.200 168.63.129.16
        do ip route get $address > /dev/null 2>&1 && echo route to $address; done; echo over";
    let (end, why, log) = run(&processes, job(1, lookups)).await;
    assert_eq!((end, &*why, &*log), (End::Complete, "", "route to 192.0.2.1\nover\n"));
    processes.end().await;
}
