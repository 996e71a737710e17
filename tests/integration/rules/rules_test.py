#!/usr/bin/env python3
"""Tests scripts/rules: each rule reports a file that violates it, and accepts a similar file that does not."""
import pathlib
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from suite import main  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[3]
RULES = ROOT / "scripts" / "rules"


def violations(path, text, mode=0o644, others=None):
    """Returns the output of scripts/rules for a tree with this file and `others`, which maps paths to contents."""
    with tempfile.TemporaryDirectory(prefix="blixard-rules.") as root:
        file = pathlib.Path(root, path)
        file.parent.mkdir(parents=True)
        file.write_text(text)
        file.chmod(mode)
        for other, content in (others or {}).items():
            pathlib.Path(root, other).write_text(content)
        run = subprocess.run([sys.executable, RULES, root], stdout=subprocess.PIPE, text=True,
                             check=False)
        assert (run.returncode == 1) == bool(run.stdout), run
        return run.stdout


class RulesTest(unittest.TestCase):
    REFUSED = [
        *(("actors/a.cpp", code, "starts a thread") for code in (
            "std::thread t;", "std::vector<std::jthread> all;", "auto f = std::async(run);",
            "::pthread_create(&t, nullptr, run, nullptr);", "system.spawn<probe, caf::detached>();")),
        ("apps/node/node.cpp", "std::thread t;", "starts a thread"),
        *(("runtime/state/a.cpp", code, "bypasses") for code in (
            "c.set_state(pb::Disk::COPY_OUT);", "disk.clear_copies();", "disk.mutable_copies()->RemoveLast();",
            "forget_replicas(disk);", "request_removals(all, lists);", "place_replica(vm, request, 0);")),
        *((path, code, "feature level") for path in ("actors/a.cpp", "runtime/cli/a.cpp", "runtime/guard/a.cpp")
          for code in ("if (now >= links_level) go();", "if (nodes->level == 0) go();", "spec s{.level = 3};",
                       "if (status.level() < 2) go();")),
        ("runtime/vm/a.cpp", '#include "metrics/registry.hpp"', "runtime/ may not include metrics/"),
        ("runtime/vm/a.cpp", '#include "actors/raft/raft.hpp"', "runtime/ may not include actors/"),
        ("runtime/net/a.cpp", '#include "runtime/client/port.hpp"', "runtime/net/ may not include runtime/client/"),
        ("runtime/consensus/raft/a.cpp", '#include "runtime/consensus/storage/wal.hpp"',
         "runtime/consensus/raft/ may not include runtime/consensus/storage/"),
        ("runtime/state/tables/a.cpp", '#include "runtime/state/rules/vm/jobs.hpp"',
         "runtime/state/tables/ may not include runtime/state/rules/"),
        ("actors/a.cpp", '#include "actors/raft/raft.hpp"', "actors/ may not include actors/raft/"),
        ("runtime/base/a.cpp", '#include "runtime/net/io/loop.hpp"', "runtime/base/ may not include runtime/net/"),
        ("metrics/a.cpp", '#include "runtime/base/text/units.hpp"', "metrics/ may not include runtime/"),
        ("messages/a.cpp", '#include "runtime/base/text/units.hpp"', "messages/ may not include runtime/"),
        ("actors/a.cpp", '#include "apps/version.hpp"', "actors/ may not include apps/"),
        ("apps/a.cpp", '#include "tests/sim/world.hpp"', "apps/ may not include tests/"),
        ("runtime/vm/a.cpp", "#include <caf/actor.hpp>", "runtime/ may not use CAF"),
        ("metrics/a.cpp", "  #  include <caf/actor.hpp>", "metrics/ may not use CAF"),
        ("runtime/vm/a.cpp", '#include "a.hpp"', "from the root"),
        ("runtime/consensus/raft/a.cpp", "#include <thread>", "<thread> in a pure part"),
        ("runtime/state/a.cpp", "#include <sys/types.h>", "<sys/types.h> in a pure part"),
        ("runtime/state/cache/a.cpp", "#include <chrono>", "<chrono> in a pure part"),
        ("runtime/net/routing/a.cpp", "std::mutex m;", "`std::mutex` in a pure part"),
        ("runtime/consensus/raft/a.cpp", "auto t = steady_clock::now();", "in a pure part"),
        ("runtime/consensus/raft/a.cpp", "auto t = time (nullptr);", "in a pure part"),
        ("runtime/consensus/raft/a.cpp", "int r = rand();", "in a pure part"),
        ("runtime/cli/a.cpp", "#include <fstream>", "<fstream> in a pure part"),
        ("runtime/cli/a.cpp", "auto id = random_bits();", "in a pure part"),
        ("runtime/vm/a.cpp", "using std::string;  // string", "`string` is not used"),
        ("runtime/vm/a.cpp", "// TO" + "DO: later", "unfinished"),
        ("runtime/vm/a.hpp", "int a;", "no #pragma once"),
        ("runtime/vm/a.cpp", "int a;\n" * 699, "701 lines"),
        ("runtime/vm/a.cpp", '/* How:\n DESIGN 4 */', "a.cpp:3: DESIGN is not in the tree"),
        ("runtime/vm/a.cpp", "int a;  // exit codes (CLIENT)", "CLIENT is not"),
        ("runtime/vm/a.hpp", "#pragma once\n/// See docs/guests.md.", "docs/guests.md is not"),
        ("messages/a.proto", "// DOMAIN's defaults", "DOMAIN is not"),
        ("runtime/vm/README.md", "As `key_heads.hpp` says.", "key_heads.hpp is not"),
        ("runtime/vm/README.md", "[Guests](../../docs/guests.md)", "docs/guests.md is not"),
        ("runtime/vm/README.md", "Run `./scripts/gone` first.", "scripts/gone is not"),
        ("tests/sim/a.py", '"' * 3 + "What RAFTLAB.md says." + '"' * 3, "RAFTLAB.md is not"),
        ("scripts/a", "# house style: STYLE", "STYLE is not"),
        ("runtime/vm/README.md", "é" * 121, "121 columns"),
        ("runtime/vm/README.md", "[Gone](../gone)", "../gone leads nowhere"),
        ("runtime/vm/README.md", "![A picture](gone.svg)", "gone.svg leads nowhere"),
        ("runtime/vm/README.md", "# The guard\n[x](#the-relay)", "#the-relay leads nowhere"),
        ("runtime/vm/README.md", "The parts in `runtime/gone` do it.", "runtime/gone is not"),
        ("runtime/state/a.cpp", 'if (vm.reason().starts_with("finished")) stop();', "text is compared"),
        ("runtime/consensus/a.cpp", 'if (n.network() == "routed") go();', "text is compared"),
        ("actors/a.cpp", 'return "ready" != m.state();', "text is compared"),
        ("actors/a.cpp", 'return m.state() == std::string_view{"ready"};', "text is compared"),
        ("actors/a.cpp", 'return std::ranges::find(all, "ready") != all.end();', "text is compared"),
        *((path, code, "a message is searched") for path, code in (
            ("runtime/api/a.cpp", "if (r.failure.message.find(session) != npos) go();"),
            ("runtime/cli/a.cpp", 'if (why.hint == "see `pool list`") go();'),
            ("apps/page/site/a.js", "if (hint.includes('--files')) go();"),
            ("apps/terraform/a.go", 'ok := strings.Contains(err.Error(), "uuid")'),
            ("apps/ansible/a.py", 'is_gone = "no VM" in str(error)'))),
        ("runtime/vm/a.cpp", "// tests/unit/vm/guards has them all", "tests/unit/vm/guards is not"),
    ]
    ALLOWED = [
        ("runtime/vm/a.cpp", "std::thread::hardware_concurrency(); std::this_thread::yield();  // std::thread"),
        ("apps/node/node.cpp", "system.spawn<images, caf::detached>();"),
        ("tests/unit/a.cpp", "std::thread t;"),
        ("runtime/state/a.cpp", "if (w.level() >= links_level || in.level == 0) go();"),
        ("actors/a.cpp", "if (in.level < limits::level_min || in.level >= recovered_retention_level) go();"),
        ("actors/a.cpp", '#include "runtime/consensus/raft/core.hpp"\n#include "metrics/registry.hpp"'),
        ("runtime/client/a.cpp", '#include "runtime/client/port.hpp"\n#include "runtime/base/text/units.hpp"'),
        ("runtime/state/rules/vm/a.cpp", '#include "runtime/state/rules/data/disks.hpp"'),
        ("actors/a.cpp", "#include <caf/actor.hpp>"),
        ("tests/unit/a.cpp", '#include "apps/version.hpp"'),
        ("runtime/vm/a.cpp", "#include <thread>\n#include <sys/types.h>"),
        ("runtime/consensus/raft/a.cpp", "// std::mutex, time(nullptr) and rand() have no place here"),
        ("runtime/consensus/raft/a.cpp", '/* rand()\n rand() */ auto text = "rand()";'),
        ("runtime/consensus/raft/a.cpp", "election_time (3); core.time(4); strand(5);"),
        ("runtime/state/cache/a.cpp", "auto ttl = std::chrono::nanoseconds(limits::peer_ttl).count();"),
        ("runtime/cli/commands/data/cluster_backup.cpp", "#include <fstream>"),
        ("runtime/cli/a.cpp", "void start(task_clock now);"),
        ("runtime/vm/a.hpp", "#pragma once"),
        ("runtime/vm/a.cpp", "using std::string;\nstring name;"),
        ("runtime/vm/a.cpp", "// pb::Hello::CLIENT, wire.CLIENT, MY_STYLE, b.cpp, NAME_test.cpp"),
        ("runtime/vm/a.cpp", "// <caf/actor.hpp>, /etc/app/readme.md, https://a.org/app/readme.md"),
        ("runtime/vm/a.cpp", 'set_role(pb::Hello::CLIENT, RAFTLAB, "docs/guests.md DESIGN");'),
        ("runtime/vm/host/host.cpp", "// runtime/vm/host/host.cpp, host/host.cpp and host.cpp are this file"),
        ("runtime/vm/README.md", "[This page](../vm/README.md), ./README.md"),
        ("tests/sim/a.py", "CLIENT, PEER = 0, 1"),
        ("runtime/vm/README.md", "é" * 120),
        ("runtime/vm/README.md", "# The guard, again\n[x](#the-guard-again) [y](https://a.org/gone) [z](../vm)"),
        ("runtime/vm/host/host.cpp", "// runtime/vm, runtime/vm/host and runtime/vm/*"),
        ("runtime/state/a.cpp", 'if (key.find("/") == end || name == "." || label == zone_label) say("is " + a);'),
        ("runtime/vm/a.cpp", 'if (status == "paused") go_on();  // QEMU says so'),
    ]

    def test_each_violation_is_reported(self):
        for path, code, message in self.REFUSED:
            with self.subTest(code=code[:40]):
                self.assertIn(message, violations(path, "// The idea.\n" + code + "\n"))

    def test_similar_code_that_breaks_no_rule_is_accepted(self):
        for path, code in self.ALLOWED:
            with self.subTest(code=code[:40]):
                self.assertEqual(violations(path, "// The idea.\n" + code + "\n"), "")

    def test_a_header_or_a_source_file_without_one_needs_an_opening_comment(self):
        self.assertIn("comment", violations("runtime/vm/a.hpp", "#pragma once\n"))
        self.assertIn("comment", violations("runtime/vm/a.cpp", "int a;\n"))
        self.assertEqual(violations("runtime/vm/a.cpp", '#include "runtime/vm/a.hpp"\n'), "")

    def test_a_directory_has_at_most_50_source_files(self):
        for count, expected in ((50, ""), (51, "runtime/vm/: 51 source files; the limit is 50\n")):
            others = {f"runtime/vm/{number}.cpp": "// Idea.\n" for number in range(count - 1)}
            self.assertEqual(violations("runtime/vm/a.cpp", "// Idea.\n", others=others), expected)

    def test_a_new_subdirectory_needs_a_layer(self):
        self.assertIn("runtime/vm/new/ has no rules",
                      violations("runtime/vm/new/a.cpp", "// Idea.\n", others={"CMakeLists.txt": ""}))

    def test_a_violation_includes_the_line_number(self):
        self.assertTrue(violations("runtime/consensus/raft/a.cpp", "// Idea.\n\nint x;\nint r = rand();\n")
                        .startswith("runtime/consensus/raft/a.cpp:4: "))

    def test_renaming_a_directory_does_not_disable_its_checks(self):
        output = violations("runtime/paxos/a.cpp", '// Idea.\n#include "runtime/vm/a.hpp"\n',
                            others={"CMakeLists.txt": ""})
        self.assertIn("the rules name runtime/consensus/raft/, which is not in the tree", output)
        self.assertIn("the rules name runtime/cli/commands/access/token.cpp, which is not in the tree", output)
        self.assertIn("runtime/paxos/ has no rules", output)
        self.assertIn("runtime/paxos/ may not include runtime/vm/", output)

    def test_a_private_name_is_unique_in_its_directory(self):
        def private(code):
            return f"// Idea.\nnamespace {{\n{code}\n}}  // namespace\n"

        ours = private("std::vector<int> list(int a) {}")
        for name, text, clashes in (
            ("a.cpp", private("constexpr std::array list{1, 2};"), True),
            ("a.cpp", private("struct list {};"), True),
            ("a.hpp", "// Idea.\n#pragma once\n[[nodiscard]] int list(bool a);\n", True),
            ("a.cpp", private("int other() {\n  int list = 0;\n}"), False),
            ("a.cpp", private("int thing::list() {}"), False),
        ):
            with self.subTest(text):
                output = violations("runtime/vm/b.cpp", ours, others={f"runtime/vm/{name}": text})
                self.assertEqual(output, f"runtime/vm/b.cpp:3: `list` is also declared in {name}\n" if clashes else "")

    def test_a_script_must_be_executable(self):
        self.assertIn("chmod +x", violations("tests/a.py", "#!/usr/bin/env python3\n"))
        self.assertEqual(violations("tests/a.py", "#!/usr/bin/env python3\n", mode=0o755), "")


if __name__ == "__main__":
    main()
