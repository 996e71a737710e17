#include "runtime/guard/shared/machine_shape.hpp"

#include <algorithm>
#include <charconv>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <sstream>
#include <utility>

#include "runtime/base/text/json_depth.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

// These must be in the types' namespace for argument-dependent lookup. The member names are the
// JSON keys, which other versions read, so do not rename them.
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(qemu_link, address, mtu)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(windows_machine, is, sata_disk, e1000e, probe_disk,
                                   generation_id)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(pci_slots::nic, slot, function, acpi_number)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(pci_slots, image, disk, seed, nics)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(plugged_processor, number, socket, core, thread)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(plugged_memory, number, slot, address, bytes)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(machine_shape::run_info, memory_bytes, restarts, set_index,
                                   started_index)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(machine_shape, accelerator, machine, cpu, uuid, vcpus, vcpus_max,
                                   memory_bytes, memory_max_bytes, kernel, disk_image, own_disk,
                                   seed, screen, tpm, windows, copied, user_network, links,
                                   forwards, more_processors, more_memory, disk_ports, attached,
                                   cpu_features, run)

namespace {

using nlohmann::json;

constexpr std::size_t devices_max = 256;  // for each kind of device
constexpr std::size_t word_max_bytes = 256;
/// The JSON key of machine_shape::detached_cards.
constexpr const char* detached_cards_key = "loose_cards";  // released name

/// Returns true if `word` is short and contains only letters, digits and the characters in `signs`.
bool is_plain(std::string_view word, std::string_view signs) {
  return word.size() <= word_max_bytes && std::ranges::all_of(word, [signs](char c) {
           return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                  signs.find(c) != std::string_view::npos;
         });
}

/// Returns the number at the end of a device id that resize() has assigned.
std::uint64_t device_number(std::string_view name) {
  const auto digits = name.substr(name.find_last_not_of("0123456789") + 1);
  std::uint64_t out = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), out);
  return out;
}

/// Returns the non-zero registers of machine_shape::cpu_features, without HT and CMP_LEG. QEMU
/// derives those two bits from the number of vCPUs, and only newer versions list them.
std::map<std::string, std::uint64_t> comparable_features(const std::string& features) {
  std::map<std::string, std::uint64_t> out;
  std::istringstream words{features};
  for (std::string word; words >> word;) {
    const auto name = word.substr(0, word.find('='));
    std::uint64_t bits = 0;
    std::from_chars(word.data() + std::min(name.size() + 1, word.size()), word.data() + word.size(),
                    bits);
    if (name == "1.0.EDX") bits &= ~(std::uint64_t{1} << 28U);
    if (name == "2147483649.0.ECX") bits &= ~(std::uint64_t{1} << 1U);
    if (bits != 0) out[name] = bits;
  }
  return out;
}

/// Collects a shape from several QMP queries. The object lives until the last one is answered.
class shape_query : public std::enable_shared_from_this<shape_query> {
 public:
  shape_query(qmp_execute execute, machine_shape shape,
              std::function<void(tl::expected<machine_shape, error>)> done)
      : execute_(std::move(execute)), done_(std::move(done)), shape_(std::move(shape)) {}

  void begin() {
    ++under_way_;
    query("query-status", {}, &shape_query::on_status);
    query("query-cpus-fast", {}, &shape_query::on_processors);
    query("query-memory-devices", {}, &shape_query::on_memory);
    query("qom-get", {{"path", "/machine"}, {"property", "type"}}, &shape_query::take_type);
    one_ended();
  }

 private:
  void query(const char* command, const json& arguments, void (shape_query::*take)(const json&)) {
    ++under_way_;
    execute_(command, arguments.empty() ? std::string{} : arguments.dump(),
             [self = shared_from_this(), take](const qmp_client::answer& a) {
               try {
                 if (a) (self.get()->*take)(json::parse(*a));
                 if (!a) self->failure_ = a.error();
               } catch (const json::exception& e) {
                 self->failure_ = make_error(errc::internal, e.what());
               }
               self->one_ended();
             });
  }
  void one_ended() {
    if (--under_way_ != 0) return;
    failure_ ? done_(tl::unexpected(*failure_)) : done_(shape_);
  }

  /// Rejects a sleeping guest, because QEMU would resume it without waking it up.
  void on_status(const json& status) {
    if (status.at("status") == "suspended")
      failure_ = make_error(errc::unsupported, "its guest has suspended itself");
  }
  void on_processors(const json& all) {
    for (const auto& cpu : all) {
      const auto path = cpu.at("qom-path").get<std::string>();
      const auto& place = cpu.at("props");
      if (path.starts_with("/machine/peripheral/"))
        shape_.more_processors.push_back({static_cast<std::uint32_t>(device_number(path)),
                                          place.value("socket-id", 0U), place.value("core-id", 0U),
                                          place.value("thread-id", 0U)});
    }
    query("qom-get", {{"path", all.at(0).at("qom-path")}, {"property", "feature-words"}},
          &shape_query::take_features);
  }
  void take_features(const json& words) { shape_.cpu_features = cpu_features_in(words.dump()); }
  void on_memory(const json& all) {
    for (const auto& device : all) {
      const auto& is = device.at("data");
      shape_.more_memory.push_back(
          {device_number(is.at("id").get<std::string>()), is.at("slot").get<std::uint32_t>(),
           is.at("addr").get<std::uint64_t>(), is.at("size").get<std::uint64_t>()});
    }
  }
  /// Records the versioned machine type, because "q35" means a different one in each QEMU version.
  void take_type(const json& type) {
    const auto name = type.get<std::string>();
    if (name.starts_with("pc-q35-")) shape_.machine = name.substr(0, name.rfind("-machine"));
  }

  const qmp_execute execute_;
  const std::function<void(tl::expected<machine_shape, error>)> done_;
  machine_shape shape_;
  std::optional<error> failure_;
  int under_way_ = 0;
};

}  // namespace

std::string encode(const machine_shape& shape) {
  json out = shape;
  out[detached_cards_key] = shape.detached_cards;
  if (!shape.offers_s3) out["offers_s3"] = false;
  if (shape.vhost_compatible) out["vhost_compatible"] = true;
  if (shape.offers_trim) out["offers_trim"] = true;
  if (shape.has_4k_blocks) out["has_4k_blocks"] = true;
  if (shape.owes_thaw) out["owes_thaw"] = true;
  if (shape.slots != pci_slots{}) out["slots"] = shape.slots;
  return out.dump(-1, ' ', false, json::error_handler_t::replace);
}

tl::expected<machine_shape, error> decode_shape(std::string_view text) {
  const auto malformed = [](const std::string& what) {
    return tl::unexpected(
        make_error(errc::invalid_argument, "the description of the machine is malformed: " + what));
  };
  if (nests_too_deeply(text)) return malformed("it is nested too deeply");
  machine_shape s;
  try {
    const auto all = json::parse(text);
    s = all.get<machine_shape>();
    all.at(detached_cards_key).get_to(s.detached_cards);
    s.offers_s3 = all.value("offers_s3", true);
    s.vhost_compatible = all.value("vhost_compatible", false);
    s.offers_trim = all.value("offers_trim", false);
    s.has_4k_blocks = all.value("has_4k_blocks", false);
    s.owes_thaw = all.value("owes_thaw", false);
    s.slots = all.value("slots", pci_slots{});
  } catch (const json::exception& e) {
    return malformed(e.what());
  }
  if (!is_plain(s.machine, "-.") || !(s.machine.empty() || s.machine.starts_with("pc-q35-")))
    return malformed("invalid machine type");
  if (!is_plain(s.windows.generation_id, "-")) return malformed("invalid generation id");
  if (!is_plain(s.cpu, "-._,=+")) return malformed("invalid processor model");
  if (std::max({s.links.size(), s.forwards.size(), s.more_processors.size(), s.more_memory.size(),
                s.disk_ports.size(), s.attached.size(), s.slots.nics.size()}) > devices_max)
    return malformed("it has too many devices");
  return s;
}

void describe_machine(qmp_execute execute, const launch_plan& plan, const guard_state& state,
                      std::function<void(tl::expected<machine_shape, error>)> done) {
  auto shape = decode_shape(plan.shape);
  if (!shape) return done(tl::unexpected(shape.error()));
  // The VM's own disk is always the first, and is never hot-plugged.
  const bool has_own = shape->own_disk && !state.disks.empty();
  shape->attached.assign(state.disks.begin() + (has_own ? 1 : 0), state.disks.end());
  shape->disk_ports = state.ports;
  shape->copied = !plan.copied.directories.empty();
  shape->forwards = plan.forwards;
  shape->run = {plan.memory_bytes, plan.restarts, plan.set_index, plan.started_index};
  std::make_shared<shape_query>(std::move(execute), std::move(*shape), std::move(done))->begin();
}

std::string qemu_version_in(const std::string& answer) {
  const auto all = json::parse(answer, nullptr, false);
  const auto qemu = all.find("qemu");
  if (qemu == all.end() || !qemu->is_object()) return {};
  const auto part = [&](const char* key) { return qemu->value(key, json{}).dump(); };
  return part("major") + "." + part("minor") + "." + part("micro");
}

std::string cpu_features_in(std::string_view text) {
  std::set<std::string> words;
  for (const auto& word : json::parse(text, nullptr, false)) {
    if (!word.is_object() || word.value("features", json{}) == 0) continue;
    words.insert(word.value("cpuid-input-eax", json{}).dump() + "." +
                 word.value("cpuid-input-ecx", json(0)).dump() + "." +
                 json_text(word.dump(), "cpuid-register") + "=" +
                 word.value("features", json{}).dump());
  }
  std::string out;
  for (const auto& word : words) out += (out.empty() ? "" : " ") + word;
  return out;
}

tl::expected<void, error> check_same_processor(const machine_shape& wanted,
                                               const machine_shape& has) {
  if (comparable_features(wanted.cpu_features) == comparable_features(has.cpu_features)) return {};
  return tl::unexpected(make_error(
      errc::conflict, wanted.cpu.empty()
                          ? "the guest uses all features of its host's processor, and this host's "
                            "processor has different features"
                          : "the processor model " + wanted.cpu.substr(0, wanted.cpu.find(',')) +
                                " has different features on this node"));
}

}  // namespace blixard::vm
