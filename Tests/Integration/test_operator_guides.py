"""Follows the operator guides in order on one cluster of three hosts. The commands come from the guides' code blocks."""

import re
import secrets

import pytest
from harness import block, until
from harness.guides import certificate_script
from operator_site import NODES, Site

AS_RESCUED = "env -u KVCTL_USER -u KVCTL_PASSWORD_FILE KVCTL_PASSWORD=rescued kvctl --server 10.0.0.1:7001"


@pytest.mark.full
def test_operator_guides_work_in_order(new_network, tmp_path):
    site = Site(new_network, tmp_path)
    site.set_up_cluster()
    enable_tls(site)
    create_users(site)
    enable_metrics(site)
    replace_a_disk(site)
    upgrade(site)
    back_up(site)
    restore(site)
    undo_a_flush(site)
    undo_a_mistake(site)
    lose_two_disks(site)
    add_and_remove_a_node(site)
    reset_the_password(site)
    site.each("systemctl stop coracle")


def enable_tls(site):
    site.admin(certificate_script())
    site.admin("for N in 1 2 3; do scp ca.crt node$N.crt node$N.key root@10.0.0.$N:; done")
    site.each(block("encryption.md", "Configure the nodes"))
    connect = block("encryption.md", "Connect")
    site.admin(connect.splitlines()[0])
    site.wait_until_healthy()
    assert "PONG" in site.admin(connect)


def create_users(site):
    assert "\nadmin\n" in site.admin(block("users.md", "Create an administrator"))
    password = secrets.token_hex(32)
    (site.work / "admin/backup-password").write_text(password)
    (site.work / "admin/rules").write_text(block("users.md", "Create users for applications").replace("PASSWORD", password))
    output = site.admin(
        "REDISCLI_AUTH=$(cat admin-password) redis-cli -h 10.0.0.1 -p 7001 --tls --cacert ca.crt --user admin <rules"
    )
    assert "OK\nOK\n" in output
    assert "no permissions" in output
    site.admin(block("users.md", "Disable the default user"))
    assert "hello" in site.kvctl("get greeting")
    assert "WRONGPASS" in site.kvctl("--user default --password-file password get greeting", code=1)


def enable_metrics(site):
    for number in NODES:
        site.host(number, block("monitoring.md", "Enable the HTTP port"))
        site.wait_until_healthy()
    assert "coracle_raft_leader" in site.admin(block("monitoring.md", "Enable the HTTP port", 1))
    site.admin(block("monitoring.md", "In a terminal").strip() + " --count 1")


def replace_a_disk(site):
    site.host(3, block("troubleshooting.md", "A disk is lost"))
    until("node 3 has resynced", lambda: "has its state back" in site.log(3))
    site.wait_until_healthy()


def upgrade(site):
    for number in NODES:
        site.host(number, block("upgrading.md", "Rolling upgrade"))
        site.wait_until_healthy()
        site.admin(block("upgrading.md", "Rolling upgrade", 1))
    digests = site.admin("for N in 1 2 3; do kvctl --server 10.0.0.$N:7001 debug digest; done").split()
    assert len(digests) == 3 and len(set(digests)) == 1, digests


def back_up(site):
    site.admin(block("backup.md", "Take a snapshot"))
    schedule = block("backup.md", "Schedule backups").strip()
    site.admin(f"""KVCTL_USER=backup KVCTL_PASSWORD_FILE=backup-password {schedule} >schedule.log &
        until grep -qs verified schedule.log; do sleep 0.1; kill -0 $!; done; kill $!; kvctl snapshot verify /backups/2*""")
    local = block("backup.md", "Restore to a local cluster")
    assert "\n1\n" in site.admin(f"(unset KVCTL_TLS_CA_FILE\n{local})")


def install_restored(site, running=NODES):
    """Steps 2 to 6 of the restore."""
    site.admin(certificate_script())
    site.admin(block("backup.md", "2. Issue new certificates") + block("backup.md", "3. Copy the data to the machines"))
    for number in running:
        site.host(number, block("backup.md", "4. Stop the old cluster"))
    site.each("".join(block("backup.md", "5. Replace the data and the cluster id", index) for index in (0, 1)))
    site.each(block("backup.md", "6. Start the new cluster"))
    site.wait_until_healthy()
    site.admin("rm -r restored")


def restore(site):
    assert "OK" in site.kvctl("set greeting later")
    site.admin(block("backup.md", "1. Build the new data directories"))
    install_restored(site)
    site.admin(block("backup.md", "7. Check the result"))
    assert site.kvctl("get greeting") == "hello"


def undo_a_flush(site):
    site.admin("for command in 'set greeting kept' flushall 'incr visits'; do kvctl --server 10.0.0.1:7001 $command; done")
    site.wait_until_healthy()
    site.each("systemctl stop coracle")
    site.admin(block("recovery.md", "2. Stop all nodes and collect their directories"))
    found = site.admin(block("recovery.md", "3. Find the point").splitlines()[0].removeprefix("$ "))
    index = int(re.search(r"entry (\d+) .*flushall", found)[1]) - 1
    site.admin(block("recovery.md", "4. Build the new cluster").replace("--to-index 3", f"--to-index {index}"))
    install_restored(site, running=())
    assert (site.kvctl("get greeting"), site.kvctl("dbsize")) == ("kept", "1")


def undo_a_mistake(site):
    guide = "undoing-a-mistake.md"
    schedule = block("backup.md", "Schedule backups").strip()
    site.admin(f"""rm schedule.log; KVCTL_USER=backup KVCTL_PASSWORD_FILE=backup-password {schedule} >schedule.log 2>&1 &
        echo $! >schedule.pid; until grep -qs verified schedule.log; do sleep 0.1; kill -0 $!; done""")
    commands = "'set invoice paid' 'hsetex tokens ex 9000 fields 1 reset abc' flushall 'incr visits'"
    site.admin(f"for command in {commands}; do kvctl --server 10.0.0.1:7001 $command; done")
    until("the last write is archived", lambda: "incr visits" in site.admin("kvctl log inspect /backups"))
    assert "can restore entry" in site.admin(block("backup.md", "The log archive"))
    site.admin(block(guide, "1. Save the backups") + "kill $(cat schedule.pid)")
    index = int(re.search(r"entry (\d+) .*flushall", site.admin(block(guide, "2. Find the mistake")))[1])
    assert re.search(rf'audit: FLUSHALL by user "admin" from 10\.0\.0\.\d+:\d+ on node 1, in log entry {index}\n', site.log(1))
    build = block(guide, "3. Restore to the entry before it").replace("4710", str(index - 1))
    site.admin(build + block(guide, "Copy the deleted keys back") + "rm -r restored")
    assert site.kvctl("mget greeting invoice visits").split() == ["kept", "paid", "1"]
    assert int(site.kvctl("httl tokens fields 1 reset")) > 0
    skipped = site.admin(
        block(guide, "Skip the mistake").replace("4711", str(index))
        + """(unset ${!KVCTL_TLS*}; kvctl --data restored cluster up --detach
        kvctl --data restored mget greeting invoice visits; kvctl --data restored cluster down); rm -r restored latest"""
    )
    assert "skipped 1 command" in skipped and "\nkept\npaid\n1\n" in skipped, skipped
    site.admin(build)
    install_restored(site)
    assert (site.kvctl("mget greeting invoice").split(), site.kvctl("dbsize")) == (["kept", "paid"], "3")
    site.kvctl("del tokens")
    practice = "".join(block(guide, "Practice on a local cluster", index) for index in (0, 1))
    assert "\npaid\n" in site.admin(f"(unset ${{!KVCTL_*}}; mkdir practice; cd practice\n{practice})")
    practice = practice.replace("up --detach", "up --detach --shards 3 --nodes 1", 1)
    practice = practice.replace("snapshot restore", "snapshot restore --shard 0")
    assert "\npaid\n" in site.admin(f"(unset ${{!KVCTL_*}}; mkdir shards; cd shards\n{practice})")


def lose_two_disks(site):
    assert "OK" in site.kvctl("set greeting rescued")
    site.wait_until_healthy()
    for number in (1, 2):
        site.host(number, "systemctl stop coracle; rm -r /var/lib/coracle/*")
    take, rest = block("troubleshooting.md", "Most disks are lost").split("\n", 1)
    assert "is partial" in site.admin(take, code=1)
    site.admin(rest)
    install_restored(site, running=[3])
    assert site.kvctl("get greeting") == "rescued"


def add_and_remove_a_node(site):
    command = re.search(r"kvd .*", site.admin(block("membership.md", "Add a node")))[0]
    options = dict(re.findall(r"--(id|cluster-id|peer-listen|peers) (\S+)", command))
    site.admin(certificate_script("4"))
    site.admin("scp ca.crt node4.crt node4.key password peer-secret cluster-id root@10.0.0.4:")
    configure = re.sub(r"(?m)^peers .*", f"peers {options['peers']}", block("operations.md", "Set up the cluster", 1))
    assert (options["id"], options["peer-listen"]) == ("4", "10.0.0.4:7101"), command
    site.host(
        4, re.sub(r"(?m)^systemctl .*", "", configure) + block("encryption.md", "Configure the nodes").replace("restart", "start")
    )
    site.wait_until_healthy(4)
    until("node 4 votes", lambda: site.kvctl("member list --json").count('"voting"') == 4)
    site.admin(block("membership.md", "Remove a node"))
    site.wait_until_healthy()


def reset_the_password(site):
    write, reset, tidy = (block("users.md", "What if I lost the password?", index) for index in range(3))
    site.admin(write.replace("PASSWORD", "rescued") + "for N in 1 2 3; do scp rescue-users root@10.0.0.$N:; done")
    for step in (reset, tidy):
        site.each(step)
        until("the new password works", lambda: "rescued" in site.admin(f"{AS_RESCUED} get greeting || true").split())
