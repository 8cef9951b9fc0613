"""A Kubernetes node in a virtual machine, and the images that it runs. Both work in the current directory and a private network.

QEMU emulates the processor, so the machine needs no KVM. The kubelet, containerd and runc run only inside it.
"""

import shutil
from pathlib import Path

from harness import ROOT, Process, built, ip, require, run, shell, until

from .engine import GATEWAY, use_name_server
from .kubernetes import ControlPlane, tool, tool_environment

INSTALL = "run 'Tests/Integration/install kubelet'"
FILES = ROOT / ".build/vm"
ADDRESS, PODS, SERVICES = "10.0.0.1", "10.244.0.0/24", "10.96.0.0/16"
IMAGE, NEXT_IMAGE = "localhost/coracle:test", "localhost/coracle:next"
# The limit of every wait. Emulation is slow.
SECONDS = 1800
VOLUMES = "cdef"


def build_images(archive):
    """Builds packaging/Containerfile unchanged. A debootstrap tree stands in for both base images, and BIN for the compiler."""
    assert (FILES / "root.img").exists(), f"{FILES} is incomplete: {INSTALL}"
    # With chroot isolation, buildah needs no container runtime.
    script = f"""mkdir -p context/programs; cp {built("kvd")} {built("kvctl")} context/programs
        git -C {ROOT} ls-files -z | tar -cC {ROOT} --null --files-from - | tar -xC context
        buildah() {{ {require("buildah", INSTALL)} --root "$PWD/storage" --runroot /run/storage --storage-driver vfs "$@"; }}
        buildah from --name base scratch; buildah add base {FILES}/base /
        buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin base
        buildah commit base localhost/base
        buildah build --isolation chroot --network host --pull-never --file context/packaging/Containerfile --tag {IMAGE} \\
            --volume {FILES}/packages:/mnt:ro --volume {FILES}/sources.list:/etc/apt/sources.list:ro \\
            --build-arg BUILDER=localhost/base --build-arg BASE=localhost/base --build-arg PROGRAMS=programs context
        buildah from --pull-never --name next {IMAGE}; buildah config --label release=next next
        buildah commit --rm next {NEXT_IMAGE}
        buildah from --pull-never --name pause localhost/base; buildah config --entrypoint '["sleep", "infinity"]' pause
        buildah commit --rm pause localhost/pause:test
        for image in {IMAGE} {NEXT_IMAGE} localhost/pause:test; do buildah push $image oci:layout:$image; done
        tar -cf {archive} -C layout .
        rm -rf context layout storage"""
    shell(f"exec >buildah.log 2>&1\n{script}", timeout=2 * SECONDS)


class VirtualCluster(ControlPlane):
    """One node, `vm`, with four empty disks as local volumes. The test reaches its pods and services, and resolves their names."""

    def __init__(self, images, cleanup):
        super().__init__(tool_environment(".", kubectl='#!/bin/sh\nexec {kubectl} "$@"\n'), cleanup)
        self.start_dns(cleanup)
        self.boot(images, cleanup)
        for letter in VOLUMES:
            self.add_volume(letter, "vm", {"path": f"/dev/vd{letter}", "fsType": "ext4"})

        def is_ready():
            assert self.qemu.poll() is None, "the virtual machine has stopped"
            conditions = (self.api.ask("GET", "/api/v1/nodes/vm") or {}).get("status", {}).get("conditions", [])
            return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)

        until("the node is ready", is_ready, SECONDS, every=3)

    def start_dns(self, cleanup):
        lines = [". {", f"bind {GATEWAY}", "errors", "kubernetes cluster.local {", "kubeconfig kubeconfig test", "}", "}"]
        Path("Corefile").write_text("\n".join(lines) + "\n")
        cleanup.enter_context(Process(require(str(ROOT / ".build/coredns/bin/coredns"), INSTALL), log="coredns.log"))
        use_name_server("search cluster.local")

    def boot(self, images, cleanup):
        Path("guest/control").mkdir(parents=True)
        for file in (Path(__file__).with_name("vm-init"), tool("kubelet"), tool("kube-proxy"), "kubeconfig"):
            shutil.copy(file, "guest")
        shutil.copy("control/apiserver.crt", "guest/control")
        shutil.copy(images, "guest/images.tar")
        Path("guest/addresses").write_text(f"ADDRESS={ADDRESS} GATEWAY={GATEWAY} PODS={PODS}\n")
        run(require("mke2fs", INSTALL), "-q", "-t", "ext4", "-d", "guest", "b.img", "2G")
        shutil.rmtree("guest")
        run("truncate", "--size", "10G", *(f"{letter}.img" for letter in VOLUMES))

        lines = ["tuntap add vm mode tap", "link set vm master hosts up"]
        ip("-batch", "-", input="\n".join(lines + [f"route add {network} via {ADDRESS}" for network in (PODS, SERVICES)]))
        disks = [f"{FILES}/root.img,snapshot=on", *(f"{letter}.img" for letter in f"b{VOLUMES}")]
        # A busy host makes the kernel's checks of its timers fail. With random addresses, QEMU translates each process anew.
        kernel = "console=ttyS0 quiet panic=-1 mitigations=off net.ifnames=0 tsc=reliable no_timer_check norandmaps"
        # This replaces the initrd's own script, whose udev times out on a busy host.
        start = "PATH=/sbin:/bin; modprobe -a virtio_pci virtio_blk; mount -t devtmpfs none /dev; mount -t ext4 /dev/vda /root"
        start += "; mount -t ext4 /dev/vdb /root/mnt; exec run-init /root /mnt/vm-init"
        self.qemu = cleanup.enter_context(
            Process(
                require("qemu-system-x86_64", INSTALL),
                *("-machine", "q35", "-accel", "tcg", "-cpu", "Westmere", "-smp", 1, "-m", "4G", "-no-reboot"),
                *("-nodefaults", "-display", "none", "-serial", "stdio", "-device", "virtio-rng-pci"),
                *("-nic", "tap,ifname=vm,script=no,downscript=no,model=virtio-net-pci"),
                *(word for disk in disks for word in ("-drive", f"file={disk},format=raw,if=virtio,cache=unsafe")),
                *("-kernel", FILES / "vmlinuz", "-initrd", FILES / "initrd.img"),
                *("-append", f'{kernel} rdinit=/bin/sh -- -c "{start}"'),
                log="vm.log",
            )
        )
