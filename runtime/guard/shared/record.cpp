#include "runtime/guard/shared/record.hpp"

#include <array>
#include <nlohmann/json.hpp>
#include <optional>
#include <stdexcept>
#include <utility>

namespace blixard::vm {
namespace {

using nlohmann::json;

constexpr std::array phase_names{"starting", "running", "paused", "exited"};
constexpr std::array ended_names{"itself", "command", "lease", "start"};
constexpr std::array mark_step_names{"refused", "set", "saved"};
constexpr std::array problem_names{"none", "loader_refused", "no_loader"};
constexpr std::array saver_step_names{"none",    "saving",  "saved",      "not_saved",
                                      "loading", "resumed", "not_loaded", "warm"};
constexpr std::array passed_names{"readable", "writable", "listener", "direct"};
constexpr std::array memory_names{"none", "flowing", "whole", "failed"};

template <class Enum, std::size_t N>
std::optional<Enum> by_name(const std::array<const char*, N>& names, const std::string& name) {
  for (std::size_t i = 0; i < N; ++i)
    if (name == names[i]) return static_cast<Enum>(i);
  return std::nullopt;
}

/// Replaces invalid UTF-8 (in a file name or a line of stderr) instead of throwing.
std::string dump(const json& j) { return j.dump(-1, ' ', false, json::error_handler_t::replace); }

error malformed(const std::string& what) {
  return make_error(errc::internal, "malformed record: " + what);
}

/// Reads an integer member, and throws if it is not an integer that fits in T. The library would
/// silently convert it.
template <class T>
T integer_in(const json& j, const char* key, T otherwise) {
  const auto at = j.find(key);
  if (at == j.end()) return otherwise;
  if (at->is_number_unsigned() && std::in_range<T>(at->get<std::uint64_t>())) return at->get<T>();
  if (at->is_number_integer() && !at->is_number_unsigned() &&
      std::in_range<T>(at->get<std::int64_t>()))
    return at->get<T>();
  throw std::out_of_range(std::string(key) + " is not a number in the allowed range");
}

json json_of(const replicated_disks& c) {
  return {{"folders", c.directories},
          {"unstamped", c.unstamped},
          {"node", c.node},
          {"cluster", c.cluster},
          {"owner", c.owner},
          {"lag_seconds", c.lag_seconds},
          {"tls", {c.tls.ca, c.tls.cert, c.tls.key}}};
}

replicated_disks replicated_disks_in(const json& j) {
  const auto& tls = j.at("tls");
  return {
      j.at("folders").get<std::vector<std::string>>(),
      j.value("unstamped", std::vector<std::string>{}),
      integer_in(j, "node", std::uint64_t{0}),
      integer_in(j, "cluster", std::uint64_t{0}),
      j.at("owner").get<std::string>(),
      integer_in(j, "lag_seconds", std::uint32_t{0}),
      {tls.at(0).get<std::string>(), tls.at(1).get<std::string>(), tls.at(2).get<std::string>()}};
}

json json_of(const tpm_plan& t) {
  return {
      {"program", t.program}, {"disk", t.disk}, {"was_kept", t.was_stored}, {"is_new", t.is_new}};
}

tpm_plan tpm_in(const json& j) {
  return {j.value("program", ""), j.value("disk", ""), j.value("was_kept", false),
          j.value("is_new", false)};
}

json json_of(const warm_plan& w) {
  return {{"index", w.index},
          {"ram", w.ram},
          {"state", w.state},
          {"why_cold", w.why_cold},
          {"is_held", w.is_held}};
}

warm_plan warm_in(const json& j) {
  return {integer_in(j, "index", std::uint64_t{0}), j.value("ram", ""), j.value("state", ""),
          j.value("why_cold", ""), j.value("is_held", false)};
}

json json_of(const confinement_plan& c) {
  return {{"is_enabled", c.is_enabled}, {"readable", c.readable},       {"writable", c.writable},
          {"secrets", c.secrets},       {"has_network", c.has_network}, {"has_usb", c.has_usb}};
}

confinement_plan confinement_in(const json& j) {
  const auto paths = [&j](const char* key) { return j.value(key, std::vector<std::string>{}); };
  return {
      j.value("is_enabled", false),  paths("readable"),        paths("writable"), paths("secrets"),
      j.value("has_network", false), j.value("has_usb", false)};
}

json json_of(const std::vector<host_aliases>& nics) {
  json out = json::array();
  for (const auto& nic : nics)
    out.push_back({{"gateway", nic.gateway}, {"name_server", nic.name_server}});
  return out;
}

host_aliases host_aliases_in(const json& j) {
  return {integer_in(j, "gateway", ipv4{0}), integer_in(j, "name_server", ipv4{0})};
}

json json_of(const std::vector<passed_file>& files) {
  json out = json::array();
  for (const auto& file : files)
    out.push_back(
        {{"type", passed_names.at(static_cast<std::size_t>(file.type))}, {"path", file.path}});
  return out;
}

std::vector<passed_file> passed_files_in(const json& j) {
  using kind = passed_file::kind;
  std::vector<passed_file> out;
  for (const auto& file : j)
    out.push_back({by_name<kind>(passed_names, file.value("type", "")).value_or(kind::readable),
                   file.value("path", "")});
  return out;
}

json json_of(const saver_state& k) {
  return {{"is", saver_step_names.at(static_cast<std::size_t>(k.status))},
          {"order", k.suspend_generation},
          {"bytes", k.bytes},
          {"why", k.why}};
}

saver_state saver_state_in(const json& j) {
  using step = saver_state::step;
  return {by_name<step>(saver_step_names, j.value("is", "")).value_or(step::none),
          integer_in(j, "order", std::uint64_t{0}), integer_in(j, "bytes", std::uint64_t{0}),
          j.value("why", "")};
}

json json_of(const memory_state& m) {
  return {{"is", memory_names.at(static_cast<std::size_t>(m.status))},
          {"sent_bytes", m.sent_bytes},
          {"left_bytes", m.left_bytes},
          {"total_bytes", m.total_bytes},
          {"rounds", m.rounds},
          {"throttle_percent", m.throttle_percent},
          {"reason", m.reason},
          {"digest", m.digest}};
}

memory_state memory_in(const json& j) {
  using step = memory_state::step;
  return {by_name<step>(memory_names, j.value("is", "")).value_or(step::none),
          integer_in(j, "sent_bytes", std::uint64_t{0}),
          integer_in(j, "left_bytes", std::uint64_t{0}),
          integer_in(j, "total_bytes", std::uint64_t{0}),
          integer_in(j, "rounds", 0U),
          integer_in(j, "throttle_percent", 0U),
          j.value("reason", ""),
          j.value("digest", "")};
}

}  // namespace

const char* to_string(backend_kind b) noexcept {
  return b == backend_kind::qemu ? "qemu" : "process";
}

std::string encode(const launch_plan& p) {
  return dump(json{{"vm", p.vm},
                   {"generation", p.generation},
                   {"restarts", p.restarts},
                   {"set_index", p.set_index},
                   {"started_index", p.started_index},
                   {"placed", p.placed},
                   {"failures", p.failures},
                   {"name", p.name},
                   {"backend", to_string(p.backend)},
                   {"accelerator", p.accelerator},
                   {"uuid", p.uuid},
                   {"argv", p.argv},
                   {"env", p.env},
                   {"vcpus", p.vcpus},
                   {"memory_bytes", p.memory_bytes},
                   {"vcpus_max", p.vcpus_max},
                   {"memory_max_bytes", p.memory_max_bytes},
                   {"forwards", p.forwards},
                   {"open_files", p.open_files},
                   {"lease", p.lease},
                   {"ready_text", p.ready_text},
                   {"uefi", p.uefi},
                   {"stop_timeout_ms", p.stop_timeout_ms},
                   {"guard_qmp", p.guard_qmp},
                   {"resumes", p.resumes},
                   {"suspends_with_host", p.suspends_with_host},
                   {"taps", p.taps},
                   {"uses_vhost", p.uses_vhost},
                   {"has_user_links", p.has_user_mode_nics},
                   {"nat_ports", p.nat_ports},
                   {"nic_filters", json_of(p.nic_filters)},
                   {"tpm", json_of(p.tpm)},
                   {"warm", json_of(p.warm)},
                   {"presses_keys", p.presses_keys},
                   {"network_space", p.network_space},
                   {"disks", p.disks},
                   {"ports", p.ports},
                   {"shape", p.shape},
                   {"incoming", p.incoming},
                   {"arrives_as", p.incoming_attempt},
                   {"node", p.node},
                   {"passed", json_of(p.passed)},
                   {"confinement", json_of(p.confinement)},
                   {"copied", json_of(p.copied)}});
}

std::string encode(const disk_set& f) {
  json disks = json::array();
  for (const auto& d : f.disks)
    disks.push_back({{"id", d.id},
                     {"name", d.name},
                     {"folder", d.directory},
                     {"lock", d.lock},
                     {"unstamped", d.unstamped}});
  return dump(json{{"disks", std::move(disks)}, {"copied", json_of(f.copied)}});
}

std::string encode(const guard_state& s) {
  return dump(json{{"phase", phase_names.at(static_cast<std::size_t>(s.phase))},
                   {"guard_pid", s.guard_pid},
                   {"guard_start", s.guard_start},
                   {"pid", s.pid},
                   {"pid_start", s.pid_start},
                   {"boot", s.boot},
                   {"cgroup", s.cgroup},
                   {"limits", s.limits},
                   {"ready", s.ready},
                   {"trouble", problem_names.at(static_cast<std::size_t>(s.problem))},
                   {"stopping", s.stopping},
                   {"by", ended_names.at(static_cast<std::size_t>(s.by))},
                   {"exit_code", s.exit_code},
                   {"signal", s.signal},
                   {"reason", s.reason},
                   {"finished", s.finished},
                   {"shutdown", s.shutdown},
                   {"halted", s.halted},
                   {"frozen", s.frozen},
                   {"frozen_since_ms", s.frozen_since_ms},
                   {"frozen_for_ms", s.frozen_for_ms},
                   {"kept", json_of(s.saver)},
                   {"has_fence", s.has_fence},
                   {"wish", s.proposal},
                   {"copies", s.replicas},
                   {"tpm_kept", s.tpm_kept},
                   {"tpm_trouble", s.tpm_problem},
                   {"closed", s.closed},
                   {"disks", s.disks},
                   {"ports", s.ports},
                   {"disk_bytes", s.disk_bytes},
                   {"disks_reason", s.disks_reason},
                   {"mark", s.mark},
                   {"marking", mark_step_names.at(static_cast<std::size_t>(s.marking))},
                   {"memory", json_of(s.memory)},
                   {"move_try", s.migration_attempt},
                   {"move_failure", s.migration_failure ? json(*s.migration_failure) : json{}},
                   {"move_said", s.migration_error},
                   {"needed_downtime_ms", s.needed_downtime_ms},
                   {"wants_digest", s.wants_digest},
                   {"still_ms", s.downtime_ms ? json(*s.downtime_ms) : json{}},
                   {"is_leaving", s.is_migrating_out},
                   {"is_arriving", s.is_migrating_in},
                   {"wants_locks", s.wants_locks},
                   {"drained_opener", s.drained_opener}});
}

tl::expected<launch_plan, error> decode_plan(std::string_view text) try {
  const json j = json::parse(text);
  launch_plan p;
  p.vm = integer_in(j, "vm", std::uint64_t{0});
  if (p.vm == 0) return tl::unexpected(malformed("no vm"));
  p.generation = integer_in(j, "generation", std::uint64_t{0});
  p.restarts = integer_in(j, "restarts", std::uint64_t{0});
  p.set_index = integer_in(j, "set_index", std::uint64_t{0});
  p.started_index = integer_in(j, "started_index", std::uint64_t{0});
  p.placed = integer_in(j, "placed", std::uint64_t{0});
  p.failures = integer_in(j, "failures", 0U);
  p.name = j.value("name", "");
  p.backend = j.value("backend", "") == "qemu" ? backend_kind::qemu : backend_kind::process;
  p.accelerator = j.value("accelerator", "");
  p.uuid = j.value("uuid", "");
  p.argv = j.at("argv").get<std::vector<std::string>>();
  p.env = j.value("env", std::vector<std::string>{});
  p.vcpus = integer_in(j, "vcpus", 0U);
  p.memory_bytes = integer_in(j, "memory_bytes", std::uint64_t{0});
  p.vcpus_max = integer_in(j, "vcpus_max", 0U);
  p.memory_max_bytes = integer_in(j, "memory_max_bytes", std::uint64_t{0});
  p.forwards = j.value("forwards", std::vector<std::string>{});
  p.open_files = integer_in(j, "open_files", std::uint64_t{0});
  p.lease = j.value("lease", "");
  p.ready_text = j.value("ready_text", "");
  p.uefi = j.value("uefi", false);
  p.stop_timeout_ms = integer_in(j, "stop_timeout_ms", std::uint64_t{0});
  p.guard_qmp = j.value("guard_qmp", false);
  p.resumes = j.value("resumes", false);
  p.suspends_with_host = j.value("suspends_with_host", false);
  p.taps = j.value("taps", std::vector<std::string>{});
  p.uses_vhost = j.value("uses_vhost", false);
  p.has_user_mode_nics = j.value("has_user_links", false);
  p.nat_ports = j.value("nat_ports", std::vector<std::string>{});
  for (const auto& nic : j.value("nic_filters", json::array()))
    p.nic_filters.push_back(host_aliases_in(nic));
  if (const auto tpm = j.find("tpm"); tpm != j.end()) p.tpm = tpm_in(*tpm);
  if (const auto warm = j.find("warm"); warm != j.end()) p.warm = warm_in(*warm);
  p.presses_keys = j.value("presses_keys", false);
  p.network_space = j.value("network_space", std::string{});
  p.disks = j.value("disks", std::vector<std::string>{});
  p.ports = j.value("ports", std::vector<std::string>{});
  p.shape = j.value("shape", "");
  p.incoming = j.value("incoming", false);
  p.node = integer_in(j, "node", std::uint64_t{0});
  p.incoming_attempt = integer_in(j, "arrives_as", std::uint64_t{0});
  if (const auto copied = j.find("copied"); copied != j.end())
    p.copied = replicated_disks_in(*copied);
  p.passed = passed_files_in(j.value("passed", json::array()));
  p.confinement = confinement_in(j.value("confinement", json::object()));
  if (p.argv.empty()) return tl::unexpected(malformed("no argv"));
  return p;
} catch (const json::exception& e) {
  return tl::unexpected(malformed(e.what()));
} catch (const std::out_of_range& e) {
  return tl::unexpected(malformed(e.what()));
}

tl::expected<guard_state, error> decode_state(std::string_view text) try {
  const json j = json::parse(text);
  guard_state s;
  const auto phase = by_name<guard_phase>(phase_names, j.at("phase").get<std::string>());
  const auto by = by_name<ended_by>(ended_names, j.value("by", "itself"));
  if (!phase || !by) return tl::unexpected(malformed("unknown phase or cause"));
  s.phase = *phase;
  s.by = *by;
  s.guard_pid = integer_in(j, "guard_pid", std::uint64_t{0});
  s.guard_start = integer_in(j, "guard_start", std::uint64_t{0});
  s.pid = integer_in(j, "pid", std::uint64_t{0});
  s.pid_start = integer_in(j, "pid_start", std::uint64_t{0});
  s.boot = integer_in(j, "boot", std::uint64_t{0});
  s.cgroup = j.value("cgroup", "");
  s.limits = j.value("limits", "");
  s.ready = j.value("ready", false);
  s.problem =
      by_name<boot_problem>(problem_names, j.value("trouble", "")).value_or(boot_problem::none);
  s.stopping = j.value("stopping", false);
  s.exit_code = integer_in(j, "exit_code", -1);
  s.signal = integer_in(j, "signal", 0);
  s.reason = j.value("reason", "");
  s.finished = j.value("finished", false);
  s.shutdown = j.value("shutdown", "");
  s.halted = j.value("halted", false);
  s.frozen = j.value("frozen", false);
  s.frozen_since_ms = j.value("frozen_since_ms", std::int64_t{0});
  s.frozen_for_ms = j.value("frozen_for_ms", std::int64_t{0});
  if (const auto saver = j.find("kept"); saver != j.end()) s.saver = saver_state_in(*saver);
  s.has_fence = j.value("has_fence", false);
  s.proposal = j.value("wish", "");
  s.replicas = j.value("copies", "");
  s.tpm_kept = j.value("tpm_kept", false);
  s.tpm_problem = j.value("tpm_trouble", "");
  s.closed = j.value("closed", false);
  s.disks = j.value("disks", std::vector<std::string>{});
  s.ports = j.value("ports", std::vector<std::string>{});
  s.disk_bytes = j.value("disk_bytes", std::map<std::string, std::uint64_t>{});
  s.disks_reason = j.value("disks_reason", "");
  s.mark = integer_in(j, "mark", std::uint64_t{0});
  s.marking =
      by_name<mark_step>(mark_step_names, j.value("marking", "")).value_or(mark_step::refused);
  if (const auto memory = j.find("memory"); memory != j.end()) s.memory = memory_in(*memory);
  s.migration_attempt = integer_in(j, "move_try", std::uint64_t{0});
  if (!j.value("move_failure", json{}).is_null())
    s.migration_failure = integer_in(j, "move_failure", 0U);
  s.migration_error = j.value("move_said", "");
  s.needed_downtime_ms = integer_in(j, "needed_downtime_ms", std::uint64_t{0});
  s.wants_digest = j.value("wants_digest", false);
  if (!j.value("still_ms", json{}).is_null())
    s.downtime_ms = integer_in(j, "still_ms", std::uint64_t{0});
  s.is_migrating_out = j.value("is_leaving", false);
  s.is_migrating_in = j.value("is_arriving", false);
  s.wants_locks = j.value("wants_locks", false);
  s.drained_opener = integer_in(j, "drained_opener", std::uint64_t{0});
  return s;
} catch (const json::exception& e) {
  return tl::unexpected(malformed(e.what()));
} catch (const std::out_of_range& e) {
  return tl::unexpected(malformed(e.what()));
}

tl::expected<disk_set, error> decode_disks(std::string_view text) try {
  const json j = json::parse(text);
  disk_set f;
  for (const auto& d : j.at("disks"))
    f.disks.push_back({d.at("id").get<std::string>(), d.at("name").get<std::string>(),
                       d.at("folder").get<std::string>(), d.at("lock").get<bool>(),
                       d.value("unstamped", false)});
  f.copied = replicated_disks_in(j.at("copied"));
  return f;
} catch (const json::exception& e) {
  return tl::unexpected(malformed(e.what()));
} catch (const std::out_of_range& e) {
  return tl::unexpected(malformed(e.what()));
}

}  // namespace blixard::vm
