#include "runtime/vm/qemu/resize.hpp"

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

std::uint64_t mebibytes(std::uint64_t bytes) { return (bytes + limits::MiB - 1) / limits::MiB; }

/// One resize. Its pending commands keep the object alive.
class resizing : public std::enable_shared_from_this<resizing> {
 public:
  resizing(qmp_execute execute, machine_size now, machine_size wanted, const machine_size& most,
           std::function<void(const machine_size&)> done)
      : execute_(std::move(execute)),
        done_(std::move(done)),
        has_(std::move(now)),
        wanted_(std::move(wanted)),
        most_(most) {}

  void begin() {
    ++pending_;
    forward();
    add_processors();
    add_memory();
    on_command_done();
  }

 private:
  void execute_qmp(const char* command, const json& arguments,
                   const std::function<void(const qmp_client::answer&)>& then) {
    ++pending_;
    execute_(command, arguments.empty() ? std::string{} : arguments.dump(),
             [self = shared_from_this(), then](const qmp_client::answer& a) {
               then(a);
               self->on_command_done();
             });
  }
  void on_command_done() {
    if (--pending_ == 0) done_(has_);
  }

  /// Runs a human monitor (HMP) command. Its output is empty on success.
  void run_hmp(const std::string& command,
               const std::function<void(const std::string& output)>& then) {
    execute_qmp(hmp_command, json::parse(command), [then](const qmp_client::answer& a) {
      const auto output = a ? json::parse(*a, nullptr, false) : json{};
      if (output.is_string()) then(output.get<std::string>());
    });
  }
  void forward() {
    for (const auto& old : std::vector{has_.forwards})
      if (std::ranges::find(wanted_.forwards, old) == wanted_.forwards.end())
        run_hmp(hostfwd_remove(old),
                [this, old](const std::string&) { std::erase(has_.forwards, old); });
    for (const auto& fresh : wanted_.forwards) {
      if (std::ranges::find(has_.forwards, fresh) != has_.forwards.end()) continue;
      // Remove the port first: an interrupted supervisor may already have added it.
      run_hmp(hostfwd_remove(fresh), [](const std::string&) {});
      run_hmp(hostfwd_add(fresh), [this, fresh](const std::string& output) {
        if (output.empty()) has_.forwards.push_back(fresh);
      });
    }
  }

  void add_processors() {
    execute_qmp("query-hotpluggable-cpus", {}, [this](const qmp_client::answer& a) {
      const auto all = a ? json::parse(*a, nullptr, false) : json{};
      if (!all.is_array()) return;
      const auto is_free = [](const json& cpu) { return !cpu.contains("qom-path"); };
      has_.vcpus = static_cast<std::uint32_t>(all.size() - std::ranges::count_if(all, is_free));
      if (wanted_.vcpus > most_.vcpus) return;
      auto left = wanted_.vcpus - std::min(wanted_.vcpus, has_.vcpus);
      // QEMU lists the vCPU slots in reverse order.
      for (auto cpu = all.rbegin(); cpu != all.rend() && left > 0; ++cpu) {
        if (!is_free(*cpu)) continue;
        --left;
        json device = cpu->value("props", json::object());
        device["driver"] = cpu->value("type", "");
        device["id"] = "cpu" + std::to_string(cpu - all.rbegin());
        execute_qmp("device_add", device, [this](const qmp_client::answer& added) {
          if (added) ++has_.vcpus;
        });
      }
    });
  }

  void add_memory() {
    query_memory([this](std::uint64_t there) {
      const auto to = mebibytes(wanted_.memory_bytes) * limits::MiB;
      if (to <= there || wanted_.memory_bytes > most_.memory_bytes ||
          (to - there) % memory_block_of(started_with_) != 0)
        return;
      const auto name = std::to_string(mebibytes(there));
      execute_qmp(
          "object-add",
          {{"qom-type", "memory-backend-ram"}, {"id", "memory" + name}, {"size", to - there}},
          [](const qmp_client::answer&) {});
      execute_qmp("device_add",
                  {{"driver", "pc-dimm"}, {"id", "dimm" + name}, {"memdev", "memory" + name}},
                  [this, name](const qmp_client::answer& added) {
                    if (!added)
                      execute_qmp("object-del", {{"id", "memory" + name}}, [](const auto&) {});
                    // The memory may have been added despite a timeout.
                    query_memory([](std::uint64_t) {});
                  });
    });
  }

  /// Queries the memory size. If QEMU does not respond, assumes the larger size, so that the cgroup
  /// limit is never too low.
  void query_memory(const std::function<void(std::uint64_t there)>& then) {
    execute_qmp("query-memory-size-summary", {}, [this, then](const qmp_client::answer& a) {
      const auto sum = a ? json::parse(*a, nullptr, false) : json{};
      started_with_ = sum.is_object() ? sum.value("base-memory", std::uint64_t{0}) : 0;
      const auto there = sum.is_object()
                             ? started_with_ + sum.value("plugged-memory", std::uint64_t{0})
                             : std::max(wanted_.memory_bytes, has_.memory_bytes);
      const bool is_so = there == mebibytes(wanted_.memory_bytes) * limits::MiB;
      has_.memory_bytes = is_so ? wanted_.memory_bytes : there;
      then(there);
    });
  }

  const qmp_execute execute_;
  const std::function<void(const machine_size&)> done_;
  machine_size has_;
  const machine_size wanted_;
  const machine_size most_;
  std::uint64_t started_with_ = 0;  // memory at start, in bytes
  int pending_ = 0;
};

}  // namespace

std::uint64_t memory_block_of(std::uint64_t started_with_bytes) noexcept {
  // On a q35, memory beyond 2 GiB is mapped above 4 GiB. If it ends at 64 GiB or higher, Linux uses
  // the largest block size that divides the end address.
  constexpr std::uint64_t smallest = 128 * limits::MiB;
  constexpr std::uint64_t largest = 2 * limits::GiB;
  constexpr std::uint64_t many = 64 * limits::GiB;
  const auto end = started_with_bytes + 2 * limits::GiB;
  if (end < many) return smallest;
  auto block = largest;
  while (block > smallest && end % block != 0) block /= 2;
  return block;
}

void resize(qmp_execute execute, machine_size now, const machine_size& wanted,
            const machine_size& most, std::function<void(const machine_size&)> done) {
  std::make_shared<resizing>(std::move(execute), std::move(now), wanted, most, std::move(done))
      ->begin();
}

}  // namespace blixard::vm
