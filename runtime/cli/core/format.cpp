#include "runtime/cli/core/format.hpp"

#include <algorithm>
#include <cctype>

#include "messages/check.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/identities.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/suspension.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

/// Turns "PHASE_RUNNING" into "running". An enum value from a newer release is shown as a number.
std::string short_name(const std::string& full, std::string_view prefix, int number) {
  if (full.empty()) return std::to_string(number);
  std::string out = full.substr(full.starts_with(prefix) ? prefix.size() : 0);
  std::ranges::transform(out, out.begin(), [](char c) {
    return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  });
  return out;
}

errc code_of(std::uint32_t number) {
  // This client cannot interpret an error code from a newer release.
  return number < static_cast<std::uint32_t>(errc_count) ? static_cast<errc>(number)
                                                         : errc::internal;
}

/// Returns true if `text` is a command that accepts --tenant but does not have it.
bool lacks_tenant(std::string_view text) {
  const auto words = split_words(text);
  if (!words || words->empty()) return false;
  const auto command = parse_command(*words);
  if (!command || command->has("--tenant")) return false;
  return is_tenant_scoped(*command->spec);
}

}  // namespace

std::string phase_name(pb::Phase p) { return short_name(pb::Phase_Name(p), "PHASE_", p); }
std::string desired_name(pb::Desired d) { return short_name(pb::Desired_Name(d), "DESIRED_", d); }
std::string backend_name(pb::Backend b) { return short_name(pb::Backend_Name(b), "BACKEND_", b); }
std::string state_name(pb::NodeState s) { return short_name(pb::NodeState_Name(s), "NODE_", s); }

bool is_healthy_state(std::string_view state) {
  return state == "ready" || state == "cordoned" || state == "draining" || state == "stopping";
}

std::string json_node_state(const std::string& state) {
  if (state == "draining" || state == "stopping") return "cordoned";
  return state == "leaving" ? "draining" : state;
}

std::string strategy_name(pb::Strategy s) {
  return short_name(pb::Strategy_Name(s), "STRATEGY_", s);
}

std::string restart_name(pb::RestartWhen w) {
  auto out = short_name(pb::RestartWhen_Name(w), "RESTART_", w);
  std::ranges::replace(out, '_', '-');
  return out;
}

std::string shown_name(std::string_view tenant, std::string_view name) {
  const bool plain = tenant_or_default(tenant) == default_tenant;
  return (plain ? "" : std::string(tenant) + "/") + std::string(name);
}
std::string shown_name(const pb::VmSpec& spec) { return shown_name(spec.tenant(), spec.name()); }

std::string command_about(std::string_view command, std::string_view tenant,
                          std::string_view name) {
  const bool plain = tenant_or_default(tenant) == default_tenant;
  return std::string(command) + " " + std::string(name) +
         (plain ? "" : " --tenant " + std::string(tenant));
}

std::string hint_of(const error& e, const invocation* inv) {
  const auto tenant = inv == nullptr ? std::nullopt : inv->value("--tenant");
  if (!tenant || *tenant == default_tenant || !is_tenant_scoped(*inv->spec)) return e.hint;
  std::string out;
  std::string_view rest = e.hint;
  for (bool quoted = false; !rest.empty(); quoted = !quoted) {
    const auto part = rest.substr(0, rest.find('`'));
    out += part;
    if (quoted && lacks_tenant(part)) out += " --tenant " + *tenant;
    if (part.size() < rest.size()) out += '`';
    rest.remove_prefix(std::min(part.size() + 1, rest.size()));
  }
  return out;
}

bool has_more_leftovers(const pb::Node& n) {
  return static_cast<std::size_t>(n.kept_size()) >= limits::kept_files_max;
}

std::string time_left_text(std::uint32_t seconds) {
  if (seconds == 0) return {};
  const std::uint64_t step = seconds < 120 ? 1 : 60;
  return ", " + format_duration_ms((seconds + step - 1) / step * step * 1000) + " left";
}

disk_row::replica shown_replica(const pb::Disk::Copy& c) {
  const char* state = c.removed()                           ? "removed"
                      : c.state() == pb::Disk::COPY_IN_SYNC ? "sync"
                      : c.state() == pb::Disk::COPY_OUT     ? "out"
                                                            : "resync";
  const char* problem =
      c.usability() == pb::Disk::POOL_UNAVAILABLE       ? "pool unavailable"
      : c.file() == pb::FILE_MISSING && is_in_sync(c)   ? "file lost"
      : c.file() == pb::FILE_SHORTENED && is_in_sync(c) ? "file shortened"
      : c.usability() == pb::Disk::DAMAGED              ? "damaged"
      : c.usability() == pb::Disk::NODE_UNAVAILABLE && is_in_sync(c) && !c.removed() ? "node down"
      : waits_for_turn(c) ? "waits for its turn"
                          : c.failure().c_str();
  return {c.node(),         state,
          c.percent(),      c.since_ms(),
          c.seconds_left(), c.has_move() ? std::optional{c.move()} : std::nullopt,
          problem};
}

disk_row shown_disk(const pb::Disk& d, std::string_view tenant, std::string_view vm) {
  disk_row row{.id = uuid_text(d.id()),
               .name = d.name(),
               .vm = std::string(vm),
               .tenant = std::string(tenant),
               .bytes = d.bytes(),
               .format = d.format(),
               .image = d.image()};
  if (row.name.empty() && row.image.empty()) row.name = row.vm;
  if (row.image.empty()) row.pool = shown_pool(d.pool());
  row.leaving = d.leaving();
  row.is_surveyed = d.has_survey();
  row.is_protected = d.is_protected();
  row.skips_backup = d.skips_backup();
  row.meta = d.meta();
  row.guest_bytes = d.guest_bytes();
  if (d.has_live_move()) row.live_move = d.live_move();
  for (const auto& c : d.copies()) row.replicas.push_back(shown_replica(c));
  return row;
}

disk_row shown_disk(const pb::Disk& d, const pb::Vm& vm) {
  auto row = shown_disk(d, vm.spec().tenant(), vm.spec().name());
  if (d.name().empty()) row.meta.set_revision(vm.meta().revision());
  return row;
}

disk_row shown_disk(const pb::NamedDisk& d) {
  auto row = shown_disk(d.disk(), tenant_of_disk(d), d.vm());
  row.waits_for = d.waits_for();
  return row;
}

std::string replica_text(const disk_row::replica& c, const node_names& names) {
  const auto node = names.of(c.node);
  if (c.move && c.move->percent() != 0)
    return node + " (moving, " + std::to_string(c.move->percent()) + " %)";
  if (c.move && c.state == "sync")
    return node + (c.move->problem().empty() ? " (still in " : " (move failed, in ") +
           shown_pool(c.move->from()) + ")";
  if (c.state == "sync") return c.problem.empty() ? node : node + " (" + c.problem + ")";
  if (c.state == "removed") return node + " (node removed)";
  if (!c.problem.empty())
    return node + " (out of date since " + format_utc(c.since_ms) + ": " + printable(c.problem) +
           ")";
  if (c.state == "out" && c.percent == 0 && c.seconds_left == 0)
    return node + " (out of date since " + format_utc(c.since_ms) + ")";
  return node + (c.state == "out" ? " (comparing, " : " (resyncing, ") + std::to_string(c.percent) +
         " %" + time_left_text(c.seconds_left) + ")";
}

std::string constraint_text(const pb::Constraint& c) {
  if (c.exists()) return (c.negate() ? "!" : "") + c.key();
  return c.key() + (c.negate() ? "!=" : "=") + c.value();
}

std::uint32_t max_per_node_of(const pb::Placement& p) {
  return p.anti_affinity_group().empty() ? 0 : std::max(p.max_per_node(), 1U);
}

std::uint32_t stop_timeout_of(const pb::VmSpec& spec) {
  constexpr std::uint32_t absent = std::chrono::seconds(limits::vm_stop_timeout).count();
  return spec.stop_timeout_seconds() != 0 ? spec.stop_timeout_seconds() : absent;
}

std::uint32_t shutdown_allowance_ms(const pb::Vm& vm) {
  const bool shuts_down =
      (vm.phase() == pb::PHASE_STOPPING && !vm.force_stop()) || shuts_down_before_deletion(vm);
  return shuts_down ? stop_timeout_of(vm.spec()) * 1000 : 0;
}

pb::Phase phase_of_name(const std::string& name) {
  auto full = "PHASE_" + name;
  for (char& c : full)
    if (c >= 'a' && c <= 'z') c = static_cast<char>(c - 'a' + 'A');
  pb::Phase out{};
  CHECK(pb::Phase_Parse(full, &out));
  return out;
}

/// Shortens an error message. Text in 'single' or "double" quotes is cut to fit one line: it may be
/// a mebibyte of user input, which the user recognises by its start and end. The rest of the
/// message has a higher limit, because QEMU's errors can be long.
std::string short_message(const std::string& text) {
  constexpr std::size_t quoted_columns = 60;
  constexpr std::size_t columns = 400;
  const auto is_word = [&](std::size_t at) {
    return at < text.size() && (std::isalnum(static_cast<unsigned char>(text[at])) != 0);
  };
  std::string out;
  std::size_t from = 0;  // start of the text not yet copied to `out`
  for (std::size_t at = 0; at < text.size(); ++at) {
    if ((text[at] != '\'' && text[at] != '"') || (at != 0 && is_word(at - 1))) continue;
    auto end = text.find(text[at], at + 1);
    while (end != std::string::npos && is_word(end + 1)) end = text.find(text[at], end + 1);
    if (end == std::string::npos) break;
    out += text.substr(from, at + 1 - from);
    out += abridged(text.substr(at + 1, end - at - 1), quoted_columns);
    from = end;
    at = end;
  }
  return abridged(out + text.substr(from), columns);
}

command_result result_of(const reply& r) {
  if (!r) return result_of(r.error());
  auto answer = std::make_shared<pb::Answer>();
  if (!answer->ParseFromArray(r->data(), static_cast<int>(r->size())))
    return result_of(make_error(errc::internal, "cannot decode the node's answer"));
  command_result out;
  out.failure.code = code_of(answer->error());
  (out.ok() ? out.text : out.failure.message) = short_message(answer->message());
  out.failure.hint = answer->hint();
  out.failure.details = details_of(*answer);
  out.failure.retry_after_ms = answer->retry_after_ms();
  out.index = log_index{answer->index()};
  out.term = blixard::term{answer->term()};
  out.node = node_id{answer->node()};
  out.answer = std::move(answer);
  return out;
}

command_result result_of(error e) {
  command_result out;
  out.failure = std::move(e);
  out.failure.message = short_message(out.failure.message);
  return out;
}

command_result result_of_each(std::vector<command_result> each) {
  command_result out;
  std::size_t failed = 0;
  for (const auto& r : each) {
    out.index = std::max(out.index, r.index);
    out.term = std::max(out.term, r.term);
    if (r.node) out.node = r.node;
    if (!r.ok() && failed++ == 0) out.failure = r.failure;
  }
  if (failed != 0)
    out.failure.message = std::to_string(failed) + " of " + std::to_string(each.size()) +
                          " failed; first error: " + out.failure.message;
  out.each = std::make_shared<const std::vector<command_result>>(std::move(each));
  return out;
}

command_result result_of_text(std::string text) {
  command_result out;
  out.text = std::move(text);
  return out;
}

bool is_preview(const command_result& r) {
  return r.answer && r.answer->plan().status() == pb::Plan::PREVIEW;
}

std::string phase_of(const command_result& r) {
  if (r.failure.code == errc::not_found) return "deleted";
  if (!r.ok() || !r.answer || !r.answer->has_vm()) return {};
  return shown_phase(r.answer->vm());
}

std::string reason_of(const command_result& r) {
  if (!r.answer || !r.answer->has_vm()) return {};
  const std::string_view reason = r.answer->vm().reason();
  if (!reason.ends_with("...")) return std::string{reason};
  // The reason was shortened for lists. The full text is among the per-node rejection reasons.
  const auto begin = reason.substr(0, reason.size() - 3);
  for (const auto& node : r.answer->vm().rejected())
    for (const auto& full_reason : node.reasons())
      if (full_reason.starts_with(begin)) return full_reason;
  return std::string{reason};
}

std::vector<std::string> lines_of(const command_result& r) {
  if (!r.answer || !r.answer->has_lines()) return {};
  const auto& lines = r.answer->lines().lines();
  return {lines.begin(), lines.end()};
}

bool is_log_truncated(const command_result& r, const invocation& inv) {
  if (!r.ok() || inv.has("--after") || !r.answer->has_lines()) return false;
  // The node counts 32 bytes of overhead per line, and a line has at most 4 KiB.
  constexpr std::size_t overhead_bytes = 32;
  constexpr std::size_t longest = 4 * limits::KiB + overhead_bytes;
  std::size_t bytes = 0;
  for (const auto& line : r.answer->lines().lines()) bytes += line.size() + overhead_bytes;
  return bytes + longest > limits::list_max_bytes;
}

command_result result_of_lines(const command_result& r, const std::vector<std::string>& lines) {
  command_result out = r;
  auto answer = std::make_shared<pb::Answer>(*r.answer);
  answer->mutable_lines()->mutable_lines()->Assign(lines.begin(), lines.end());
  out.answer = std::move(answer);
  return out;
}

std::string prompt_name_of(const command_result& r) {
  if (!r.ok() || !r.answer) return {};
  const auto& who = r.answer->caller().who();
  if (who.node() != 0) return "node/" + std::to_string(who.node()) + "@";
  return who.name().empty() || who.name() == owner_name ? "" : printable(who.name()) + "@";
}

std::string prompt_of(const command_result& r) {
  if (!r.ok() || !r.answer || !r.answer->has_status()) return "blixard> ";
  const auto& status = r.answer->status();
  std::string role = "unknown";
  for (const auto& m : status.members())
    if (m.id() == r.answer->node()) role = m.role();
  if (status.leader() == r.answer->node() && status.leader() != 0) role = "leader";
  return "blixard n" + std::to_string(r.answer->node()) + " " + role + " t" +
         std::to_string(status.term()) + "> ";
}

}  // namespace blixard::cli
