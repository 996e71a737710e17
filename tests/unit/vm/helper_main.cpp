// The helper programs that the VM tests start: a guard, a daemon that tests can kill, and a fake
// QEMU.
//
//   vm_test_helper guard DIR [--no-lease]
//   vm_test_helper daemon DATA_DIR LEASE_MS   runs a supervisor with one process VM (id 1) and a
//       lease of LEASE_MS; prints "running PID" and renews the lease until it is killed
//   vm_test_helper --version | -name ...   see fake_qemu.hpp
#include <poll.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <memory>

#include "messages/schema/cluster.pb.h"
#include "runtime/guard/process/guard.hpp"
#include "runtime/vm/supervisor.hpp"
#include "tests/unit/vm/fake_qemu.hpp"

namespace {

int daemon_main(const char* data_dir, const char* lease_ms) {
  using namespace blixard;
  auto lease = vm::lease_page::open(std::string{data_dir} + "/lease");
  if (!lease) return 1;
  const auto lease_ns = std::strtoull(lease_ms, nullptr, 10) * 1'000'000U;
  lease->extend(1, vm::boottime_ns() + lease_ns);
  vm::supervisor_options options;
  options.data_dir = data_dir;
  options.guard_argv = {"/proc/self/exe", "guard"};
  options.backends = {vm::backend_kind::process};
  options.on_report = [](const pb::VmReport_One& r) {
    if (r.phase() != pb::PHASE_RUNNING) return;
    std::printf("running %llu\n", static_cast<unsigned long long>(r.pid()));
    std::fflush(stdout);
  };
  vm::supervisor supervisor{std::move(options)};
  if (!supervisor.start()) return 1;
  auto desired = std::make_shared<pb::Vm>();
  desired->set_id(1);
  desired->set_generation(1);
  desired->set_placed_index(vm::test::daemon_placed);
  desired->mutable_spec()->set_name("web");
  desired->mutable_spec()->set_backend(pb::BACKEND_PROCESS);
  supervisor.set_desired(desired);
  // On a busy machine, starting the VM can take longer than a short lease lasts.
  for (;;) {
    lease->extend(1, vm::boottime_ns() + lease_ns);
    ::poll(nullptr, 0, 20);
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc >= 2 && argv[1][0] == '-') return blixard::vm::test::fake_qemu_main(argc, argv);
  if (argc >= 2 && std::strcmp(argv[1], "guard") == 0)
    return blixard::vm::guard_main(argc - 2, argv + 2);
  if (argc == 4 && std::strcmp(argv[1], "daemon") == 0) return daemon_main(argv[2], argv[3]);
  std::fprintf(stderr, "usage: vm_test_helper guard|daemon ...\n");
  return 2;
}
