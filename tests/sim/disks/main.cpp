// blixard-disks-sim: runs seeds. For a failing seed it prints the violated invariant and a command
// that reproduces the failure.
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

#include "tests/sim/disks/world.hpp"
#include "tests/sim/program.hpp"

namespace {

using namespace blixard::sim::disks;
using blixard::sim::list;
using blixard::sim::number;
using blixard::sim::usage_error;

constexpr const char* usage =
    "blixard-disks-sim [--seed N] [--seeds K] [--faults M] [--without FAULT]...\n"
    "                  [--verify] [--moves] [--marks] [--drives]\n"
    "                  [--mutant NAME] [--hunt] [--quiet] [--list]\n"
    "Simulates K VMs with replicated disks, with seeds N, N+1, ... and M faults each.\n"
    "Exits with 1 if an invariant is violated.\n"
    "--verify adds replica verification and bit rot. --moves adds live migrations.\n"
    "--marks adds change maps. --drives adds those, verification, and failing drives.\n"
    "--mutant injects a bug. --hunt stops at the first failing seed, and exits with 1 if none "
    "fails.\n";

struct arguments {
  options run;
  std::uint64_t seeds = 1;
  bool quiet = false;
  bool hunt = false;
};

bool is_switch(arguments& a, std::string_view name) {
  if (name == "--list") list<fault>(fault_count, injectable_bugs());
  if (name == "--moves") return a.run.moves = true;
  if (name == "--drives") return a.run.drives = a.run.marks = a.run.verifies = true;
  if (name == "--marks") return a.run.marks = true;
  if (name != "--quiet" && name != "--hunt" && name != "--verify") return false;
  (name == "--quiet" ? a.quiet : name == "--hunt" ? a.hunt : a.run.verifies) = true;
  return true;
}

arguments parse(int argc, char** argv) {
  arguments a;
  for (int i = 1; i < argc; ++i) {
    const std::string_view name{argv[i]};
    if (is_switch(a, name)) continue;
    if (i + 1 == argc) usage_error("unknown option or missing value: " + std::string{name}, usage);
    const char* value = argv[++i];
    if (name == "--seed") {
      a.run.seed = number(value, usage);
    } else if (name == "--seeds") {
      a.seeds = number(value, usage);
    } else if (name == "--faults") {
      a.run.faults = number(value, usage);
    } else if (name == "--without") {
      if (!leave_out(a.run, value)) usage_error(std::string{"unknown fault: "} + value, usage);
    } else if (name == "--mutant") {
      if (!inject_by_name(a.run, value))
        usage_error(std::string{"this program cannot inject: "} + value, usage);
    } else {
      usage_error("unknown option: " + std::string{name}, usage);
    }
  }
  return a;
}

using count = unsigned long long;

void show(const options& o) {
  const auto again = world(o, true).run();
  for (const auto& line : again.event_log) std::printf("  %s\n", line.c_str());
  std::printf("seed %llu FAILED: %s: %s\nreplay: %s\n", count(o.seed), again.check.c_str(),
              again.what.c_str(), replay_command(o).c_str());
}

}  // namespace

int main(int argc, char** argv) {
  const auto a = parse(argc, argv);
  blixard::inject(a.run.decisions);
  if (a.hunt)
    return blixard::sim::hunt(a.run, a.seeds,
                              [](const options& o) { return world(o, false).run(); });
  int code = 0;
  for (std::uint64_t n = 0; n < a.seeds; ++n) {
    auto o = a.run;
    o.seed += n;
    const auto r = world(o, false).run();
    if (!a.quiet)
      std::printf(
          "seed %llu hash %016llx s %llu events %llu writes %llu starts %llu decisions %llu "
          "caught_up %llu thaws %llu arrivals %llu stays %llu diskless %llu\n",
          count(o.seed), count(r.hash), count(r.virtual_us / second), count(r.events),
          count(r.writes), count(r.starts), count(r.decisions), count(r.caught_up), count(r.thaws),
          count(r.arrivals), count(r.stays), count(r.diskless));
    std::fflush(stdout);
    if (!r.failed) continue;
    show(o);
    code = 1;
  }
  return code;
}
