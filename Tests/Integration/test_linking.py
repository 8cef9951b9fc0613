"""The release programs need no Swift installation, and a log entry's effect doesn't depend on the C library."""

import platform
import re
from pathlib import Path

import pytest
from harness import BIN, ROOT, installed, require, run

# Swift's own, the compiler's helpers, memory, and operations that IEEE 754 defines exactly.
ALLOWED = re.compile(
    r"\$s(?!5Glibc).*|_?swift(?!.*strto).*|__stack_chk_\w+|__tls_get_addr|__u?(div|mod)ti3|__aarch64_\w+|_GLOBAL_OFFSET_TABLE_"
    r"|malloc|malloc_usable_size|calloc|free|bcmp|mem(chr|cmp|cpy|move|set)|sqrt|fma|trunc|floor|ceil|round|rint"
)
SCRIPT = """
for i = 1, 2000 do
    local x, all = (math.random() - 0.5) * 10 ^ math.random(-300, 300), {}
    if i % 2 == 0 then x = math.random() * 4 - 1 end
    for name in ('sin cos tan asin acos atan sinh cosh tanh exp log log10 sqrt'):gmatch('%S+') do
        all[#all + 1] = ('%.17g'):format(math[name](x))
    end
    local long = ('%.40e'):format(x)
    redis.call('rpush', 'results', table.concat(all, ' '), x ^ 0.37, x % 0.3, math.atan2(x, 3), tonumber(long), cjson.encode(x))
    redis.call('zadd', 'scores', long, i)
    redis.call('incrbyfloat', 'sum', math.random())
    redis.call('geoadd', 'places', math.random() * 170, math.random() * 80, i)
    redis.call('pfadd', 'seen', i)
end
redis.call('set', 'count', redis.call('pfcount', 'seen'))
return redis.call('geosearchstore', 'distances', 'places', 'frommember', 1, 'byradius', 20000, 'km', 'storedist')
"""


@pytest.mark.parametrize("program", ["kvd", "kvctl", "kvsim", "kvfuzz", "kvdiff"])
def test_the_swift_runtime_is_linked_statically(program):
    libraries = [line.split()[0] for line in run("ldd", BIN / program).stdout.splitlines()]
    assert [name for name in libraries if re.search("swift|foundation|dispatch", name, re.IGNORECASE)] == []


def test_the_state_machine_imports_only_functions_with_exact_results():
    # The commands, and every module that they depend on.
    modules, objects = ["Commands"], []
    for module in modules:
        sources = list(Path(ROOT, "Sources", module).rglob("*.swift"))
        found = list(BIN.glob(f"{module}.build/*.o"))
        assert found or not sources, f"{BIN} has no object files of {module}; BIN must be the directory of a release build"
        objects += found
        for source in sources:
            modules += set(re.findall(r"^(?:\S+ )?import (\w+)", source.read_text(), re.MULTILINE)) - set(modules)
    imports = run(require("nm", "install binutils"), "--undefined-only", "--print-file-name", *objects).stdout.splitlines()
    assert [line for line in imports if not ALLOWED.fullmatch(line.split()[-1])] == []


@pytest.mark.full
def test_a_node_with_another_glibc_computes_the_same_data(new_cluster):
    loader = installed("glibc/*/sysroot/lib64/ld-linux*")
    other = loader.parent.resolve()
    assert run(loader, "--version").stdout.split("version ")[1][:4] != platform.libc_ver()[1], "this machine has the same glibc"
    cluster = new_cluster()
    cluster[3].wrapper = [loader, "--library-path", other]
    cluster.start()
    assert str(other / "libm") in Path(f"/proc/{cluster[3].pid}/maps").read_text()
    for node in cluster:
        node.ask("CONFIG", "SET", "busy-reply-threshold", 0)
    assert cluster[1].ask("EVAL", SCRIPT, 0, timeout=120) == 2000
    assert len({node.ask("DEBUG", "DIGEST", timeout=120) for node in cluster}) == 1
