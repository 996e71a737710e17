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

/// Lives as long as one of its commands is under way.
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
    ++under_way_;
    forward();
    add_processors();
    add_memory();
    one_ended();
  }

 private:
  void ask(const char* command, const json& arguments,
           const std::function<void(const qmp_client::answer&)>& then) {
    ++under_way_;
    execute_(command, arguments.empty() ? std::string{} : arguments.dump(),
             [self = shared_from_this(), then](const qmp_client::answer& a) {
               then(a);
               self->one_ended();
             });
  }
  void one_ended() {
    if (--under_way_ == 0) done_(has_);
  }

  /// Its monitor for people says nothing where it has worked.
  void tell(const std::string& command, const std::function<void(const std::string& said)>& then) {
    ask(human_command, json::parse(command), [then](const qmp_client::answer& a) {
      const auto said = a ? json::parse(*a, nullptr, false) : json{};
      if (said.is_string()) then(said.get<std::string>());
    });
  }
  void forward() {
    for (const auto& old : std::vector{has_.forwards})
      if (std::ranges::find(wanted_.forwards, old) == wanted_.forwards.end())
        tell(hostfwd_remove(old),
             [this, old](const std::string&) { std::erase(has_.forwards, old); });
    for (const auto& fresh : wanted_.forwards) {
      if (std::ranges::find(has_.forwards, fresh) != has_.forwards.end()) continue;
      // It may have it: from a supervisor that ended in between.
      tell(hostfwd_remove(fresh), [](const std::string&) {});
      tell(hostfwd_add(fresh), [this, fresh](const std::string& said) {
        if (said.empty()) has_.forwards.push_back(fresh);
      });
    }
  }

  void add_processors() {
    ask("query-hotpluggable-cpus", {}, [this](const qmp_client::answer& a) {
      const auto all = a ? json::parse(*a, nullptr, false) : json{};
      if (!all.is_array()) return;
      const auto is_free = [](const json& cpu) { return !cpu.contains("qom-path"); };
      has_.vcpus = static_cast<std::uint32_t>(all.size() - std::ranges::count_if(all, is_free));
      if (wanted_.vcpus > most_.vcpus) return;
      auto left = wanted_.vcpus - std::min(wanted_.vcpus, has_.vcpus);
      for (auto cpu = all.rbegin(); cpu != all.rend() && left > 0; ++cpu) {  // the last one first
        if (!is_free(*cpu)) continue;
        --left;
        json device = cpu->value("props", json::object());
        device["driver"] = cpu->value("type", "");
        device["id"] = "cpu" + std::to_string(cpu - all.rbegin());
        ask("device_add", device, [this](const qmp_client::answer& added) {
          if (added) ++has_.vcpus;
        });
      }
    });
  }

  void add_memory() {
    look_at_memory([this](std::uint64_t there) {
      const auto to = mebibytes(wanted_.memory_bytes) * limits::MiB;
      if (to <= there || wanted_.memory_bytes > most_.memory_bytes ||
          (to - there) % memory_block_of(started_with_) != 0)
        return;
      const auto name = std::to_string(mebibytes(there));
      ask("object-add",
          {{"qom-type", "memory-backend-ram"}, {"id", "memory" + name}, {"size", to - there}},
          [](const qmp_client::answer&) {});
      ask("device_add", {{"driver", "pc-dimm"}, {"id", "dimm" + name}, {"memdev", "memory" + name}},
          [this, name](const qmp_client::answer& added) {
            if (!added) ask("object-del", {{"id", "memory" + name}}, [](const auto&) {});
            look_at_memory([](std::uint64_t) {});  // it may have come though the answer was late
          });
    });
  }

  /// Where it does not say how much it has, it may have all of it: its limit must not be less.
  void look_at_memory(const std::function<void(std::uint64_t there)>& then) {
    ask("query-memory-size-summary", {}, [this, then](const qmp_client::answer& a) {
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
  std::uint64_t started_with_ = 0;  // of memory
  int under_way_ = 0;
};

}  // namespace

std::uint64_t memory_block_of(std::uint64_t started_with_bytes) noexcept {
  // Of a q35 the memory beyond 2 GiB lies above 4 GiB. Where it ends at 64 GiB or later, Linux
  // takes the largest blocks that end there, too.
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
