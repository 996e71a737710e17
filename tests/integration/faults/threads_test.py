#!/usr/bin/env python3
"""Tests a node whose host has no free thread, and one with a worker that hangs.

A preload library causes both, so the shortage also hits the threads that libraries start.
"""
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import Case, Exited, eventually, fetch, full, is_alive, main  # noqa: E402

SOURCE = r"""
#include <dlfcn.h>
#include <cerrno>
#include <cstring>
#include <sys/prctl.h>
extern "C" {
int access(const char*, int);
int usleep(unsigned);
int pthread_create(void* a, void* b, void* c, void* d) {
  if (access(DIRECTORY "/no-threads", 0) == 0) return EAGAIN;
  return reinterpret_cast<decltype(&pthread_create)>(dlsym(RTLD_NEXT, "pthread_create"))(a, b, c, d);
}
int statfs(const char* path, void* out) {
  char name[16] = {};
  prctl(PR_GET_NAME, name);
  while (std::strcmp(name, "blixard-pools") == 0 && access(DIRECTORY "/hang", 0) == 0) usleep(100'000);
  return reinterpret_cast<decltype(&statfs)>(dlsym(RTLD_NEXT, "statfs"))(path, out);
}
}
"""


class Threads(Case):
    def begin(self, count, *flags):
        """Returns the last node of a new cluster. Only that one has the library."""
        library = str(self.directory / "threads.so")
        subprocess.run(["g++", "-shared", "-fPIC", f'-DDIRECTORY="{self.directory}"', "-o", library, "-xc++", "-"],
                       input=SOURCE, text=True, check=True)
        self.nodes = self.cluster(count, *flags)
        node = self.nodes[count - 1]
        node.terminate()
        node.env = {"LD_PRELOAD": library, "ASAN_OPTIONS": "verify_asan_link_order=0"}
        node.start()
        self.nodes.wait_ready()
        return node

    def stuck(self):
        return [p for p in self.nodes.ok("problem", "list")["problems"] if p["kind"] == "node.worker_stuck"]

    def test_a_node_without_free_threads_names_the_cause_and_recovers(self):
        node = self.begin(1, "--snapshot-entries", "10")
        image = self.directory / "disk.raw"
        image.write_bytes(b"data".ljust(1 << 20, b"\0"))
        self.nodes.ok("vm", "create", "old", "--command", "sleep 600")
        pid = eventually("the VM runs", lambda: self.nodes.ok("vm", "show", "old")["pid"])

        shortage = self.directory / "no-threads"
        shortage.touch()
        error = node.ctl("image", "add", "disk", str(image))[1]["error"]
        self.assertRegex(error["message"] + error["hint"], "cannot start a thread.*TasksMax")
        self.nodes.ok("vm", "start", "old", "--dry-run")
        self.nodes.ok("vm", "create", "new", "--command", "sleep 600", "--restart", "never")
        eventually(lambda: f"no VM runs without its fence: {self.nodes.ok('vm', 'show', 'new')}",
                   lambda: "cannot start a thread for blixard-fence" in self.nodes.ok("vm", "show", "new")["reason"])
        for i in range(20):
            self.nodes.ok("kv", "put", "key", str(i))
        # The snapshot of the state waits for a thread. A node reports one worker, and others may wait too.
        problem, = eventually("a worker waits for a thread", self.stuck)
        self.assertRegex(problem["text"], r"the worker blixard-\w+ of node 1 cannot start, because .* no free thread")
        self.assertEqual(fetch(node.metrics, "/livez")[0], 200)
        self.assertTrue(is_alive(pid))
        snapshots = set((node.data / "snap").iterdir())

        shortage.unlink()
        eventually("the problem ends", lambda: not self.stuck())
        eventually("the snapshot is written", lambda: set((node.data / "snap").iterdir()) - snapshots)
        self.nodes.ok("image", "add", "disk", str(image))

        shortage.touch()
        node.terminate()
        with self.assertRaises(Exited) as refused:
            node.start()
        self.assertEqual(refused.exception.code, 11)
        self.assertIn("cannot start a thread", refused.exception.fatal["error"])
        shortage.unlink()
        node.start()

    @full
    def test_a_worker_that_hangs_is_a_problem_but_the_node_is_live(self):
        node = self.begin(3)
        (self.directory / "hang").touch()
        problem, = eventually("the worker is listed", self.stuck, seconds=120)
        self.assertEqual(problem["node"], 3)
        self.assertRegex(problem["text"], "blixard-pools of node 3 has made no progress for 1m")
        self.assertEqual(fetch(node.metrics, "/livez")[0], 200)
        (self.directory / "hang").unlink()
        eventually("the problem ends", lambda: not self.stuck())


if __name__ == "__main__":
    main()
