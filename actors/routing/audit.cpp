#include "actors/routing/audit.hpp"

#include <string_view>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/browsing.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::actors {
namespace {

constexpr std::size_t noted_name_max_bytes = 128;
constexpr std::size_t noted_path_max_bytes = 1024;
constexpr std::size_t noted_hash_bytes = 6;

template <class Request>
bool set_vm_note(const Request& request, pb::Why::Code what, std::string_view detail,
                 pb::Event& note) {
  note.set_noun("vm");
  note.set_tenant(describe::bounded(tenant_or_default(request.tenant()), noted_name_max_bytes));
  note.set_name(describe::bounded(request.name(), noted_name_max_bytes));
  note.mutable_why()->set_code(what);
  if (!detail.empty())
    note.mutable_why()->add_names(describe::bounded(detail, noted_name_max_bytes));
  return true;
}

/// Returns only the program name, because arguments may be secrets. The first word may hold a whole
/// command line or a variable assignment, so it is cut at the first space or `=`.
std::string_view program_of(std::string_view word) {
  return word.substr(0, word.find_first_of(" \t\n="));
}

bool describe_read(const pb::Query& q, pb::Event& note) {
  if (!q.console_write().data().empty())
    return set_vm_note(q.console_write(), pb::Why::TYPED_ON_CONSOLE, {}, note);
  if (q.screen().step() == pb::ScreenCall::OPEN)
    return set_vm_note(q.screen(), pb::Why::OPENED_SCREEN, {}, note);
  if (const auto& exec = q.guest_exec();
      !exec.argv().empty() && exec.step() == pb::GuestExec::START)
    return set_vm_note(exec, pb::Why::RAN_IN_GUEST, program_of(exec.argv(0)), note);
  if (const auto& file = q.guest_file(); q.has_guest_file())
    return set_vm_note(file,
                       file.read_bytes() != 0 ? pb::Why::READ_IN_GUEST : pb::Why::WROTE_IN_GUEST,
                       file.path(), note);
  if (const auto& read = q.backup_read(); q.has_backup_read()) {
    if (read.names() != 0 || read.only_checks() || read.offset() != 0) return false;
    set_vm_note(read, pb::Why::READ_IN_BACKUP, {}, note);
    const auto path = archive::escaped_name(archive::path_in_backup(read.path()).value_or(""));
    note.mutable_why()->add_names(describe::bounded(path, noted_path_max_bytes));
    note.mutable_why()->add_names(format_utc(read.taken_ms()));
    return true;
  }
  if (q.has_backup()) {
    note.set_noun("cluster");
    note.mutable_why()->set_code(pb::Why::READ_BACKUP);
    return true;
  }
  // Skip the routine image transfers between nodes. Nodes never fetch backup files from each other.
  const auto& hash = q.file_read().hash();
  if (!q.has_file_read() || (hash.size() == sha256::bytes && q.who().name().empty())) return false;
  note.set_noun("file");
  note.set_name(hex_encode(std::string_view{hash}.substr(0, noted_hash_bytes)));
  note.mutable_why()->set_code(pb::Why::READ_DISK_FILE);
  return true;
}

/// Describes a job request as the command that would have completed the job.
bool describe_job(const pb::Query& q, pb::Event& note) {
  const auto about = [&](const char* resource, std::string_view tenant, std::string_view name) {
    note.set_noun(resource);
    if (tenant != "*") note.set_tenant(describe::bounded(tenant, noted_name_max_bytes));
    note.set_name(describe::bounded(name, noted_name_max_bytes));
    *note.mutable_why() = describe::make_reason(pb::Why::COMMAND, {pb::Command::kImageAdd});
    return true;
  };
  const auto& job = q.job_start();
  if (job.has_snapshot()) {
    about("snapshot", tenant_or_default(job.snapshot().tenant()), job.snapshot().name());
    note.mutable_why()->add_n(1);
    note.mutable_why()->add_names(describe::bounded(job.snapshot().vm(), noted_name_max_bytes));
    return true;
  }
  if (job.has_restore()) {
    const auto& fetch = job.restore();
    about("vm", tenant_or_default(fetch.tenant()), fetch.vm());
    note.mutable_why()->set_n(
        0, fetch.has_attach() ? pb::Command::kDiskAttach : pb::Command::kVmCreate);
    return true;
  }
  if (job.has_image()) return about("image", job.image().tenant(), job.image().name());
  const auto& purpose = q.upload().purpose();
  return q.upload().has_purpose() && about("image", purpose.tenant(), purpose.name());
}

}  // namespace

bool describe(const pb::Query& q, node_id node, pb::Event& note) {
  if (!describe_read(q, note) && !describe_job(q, note)) return false;
  note.set_node(node.value());
  *note.mutable_who() = q.who();
  return true;
}

pb::Event note_of(const pb::AdminRequest& request, const pb::Who& who) {
  pb::Event note;
  *note.mutable_who() = who;
  note.set_node(request.join().node() | request.remove() | request.transfer());
  note.set_noun(note.node() != 0 ? "node" : "cluster");
  note.mutable_why()->set_code(request.has_join()       ? pb::Why::ASKED_TO_ADD_NODE
                               : request.has_remove()   ? pb::Why::ASKED_TO_REMOVE_NODE
                               : request.has_transfer() ? pb::Why::ASKED_TO_LEAD
                                                        : pb::Why::ASKED_FOR_SNAPSHOT);
  return note;
}

pb::Event note_of_keys(const pb::Who& who) {
  pb::Event note;
  *note.mutable_who() = who;
  note.set_noun("cluster");
  note.mutable_why()->set_code(pb::Why::ASKED_FOR_KEYS);
  return note;
}

bool audit_notes::offer(const pb::Event& note, std::uint64_t now_ns, std::int64_t unix_ms) {
  pb::Event identity = note.error() == 0 ? note : pb::Event{};
  identity.clear_who();
  identity.mutable_who()->set_name(note.who().name());
  identity.mutable_who()->set_node(note.who().node());
  identity.mutable_why()->set_code(note.why().code());
  pb::Command command;
  command.set_time_ms(unix_ms);
  *command.mutable_who() = note.who();
  *command.mutable_event_note() = note;
  command.mutable_event_note()->clear_who();
  return offer(identity.SerializeAsString(), command, now_ns);
}

bool audit_notes::offer(std::string key, const pb::Command& command, std::uint64_t now_ns) {
  while (!recent_keys_by_time_.empty() &&
         (now_ns - recent_keys_by_time_.front().first >= repeat_after_ns ||
          recent_keys_by_time_.size() > remembered_max)) {
    recent_keys_.erase(recent_keys_by_time_.front().second);
    recent_keys_by_time_.pop_front();
  }
  if (recent_keys_.contains(key)) return true;
  if (waiting_.size() >= waiting_max) return false;
  recent_keys_.insert(key);
  recent_keys_by_time_.emplace_back(now_ns, std::move(key));
  waiting_.push_back(to_slice(command));
  return true;
}

std::optional<slice> audit_notes::next(std::uint64_t now_ns) {
  if (waiting_.empty() || is_in_flight_ || now_ns < not_before_ns_) return std::nullopt;
  is_in_flight_ = true;
  return waiting_.front();
}

void audit_notes::answered(bool is_committed, std::uint64_t now_ns) {
  if (!std::exchange(is_in_flight_, false)) return;
  if (is_committed)
    waiting_.pop_front();
  else
    not_before_ns_ = now_ns + retry_after_ns;
}

}  // namespace blixard::actors
