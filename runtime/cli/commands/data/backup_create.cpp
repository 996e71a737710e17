#include "runtime/cli/commands/data/backup_create.hpp"

#include <utility>

#include "messages/domain/vm_pending.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

backup_taking::backup_taking(const procedure_plan& plan)
    : inv_(plan.inv),
      timeout_ms_(plan.timeout_ms),
      job_("backup of " + plan.inv.args[0], timeout_ms_) {}

task::step backup_taking::start(task_clock now) {
  manifest_.taken_ms = now.wall_ms;
  request_context c;
  c.timeout_ms = timeout_ms_;
  return send_one(inv_.spec->build(inv_, c));
}

task::step backup_taking::on_reply(const reply& r, task_clock /*now*/, std::size_t which) {
  if (doing_ == work::vm) return take_vm(result_of(r));
  if (doing_ == work::copy) return on_chunk(which, result_of(r));
  if (doing_ == work::snapshot) {
    if (auto next = job_.on_reply(r)) return std::move(*next);
    end_ = job_.end();
    if (!end_.ok()) return finish_with(std::move(end_));
    image_ = end_.answer->images().items(0);
    manifest_.frozen = image_.source().frozen();
    on_ = end_.node;
    doing_ = work::copy;
    return begin_copy(which + 1);
  }
  if (--to_forget_ > 0) return {.what = task::step::kind::send};
  if (!end_.ok()) return finish_with(std::move(end_));
  doing_ = work::conclude;
  return conclude();
}

task::step backup_taking::on_timer(task_clock /*now*/) {
  if (doing_ == work::conclude) return conclude();
  return doing_ == work::snapshot ? job_.on_timer() : continue_copy();
}

std::vector<request> backup_taking::last_words() {
  if (doing_ == work::snapshot) return job_.last_words();
  return doing_ == work::copy || doing_ == work::release ? what_forgets() : std::vector<request>{};
}

task::step backup_taking::take_vm(command_result got) {
  if (!got.ok()) return finish_with(std::move(got));
  auto vm = got.answer->vm();
  take_next(vm);  // include the changes that wait for the next start
  manifest_.spec = vm.spec();
  manifest_.had.set_uuid(vm.uuid());
  *manifest_.had.mutable_nics() = vm.nics();
  doing_ = work::snapshot;
  pb::JobStart what;
  auto& take = *what.mutable_snapshot();  // An unnamed snapshot is private to this backup.
  take.set_tenant(build::tenant_of(inv_));
  take.set_vm(inv_.args[0]);
  return job_.start(std::move(what), {});
}

pb::Query backup_taking::read_at(const pb::ImageFile& file, std::uint64_t offset) {
  pb::Query q;
  auto& read = *q.mutable_file_read();
  read.set_hash(file.hash());
  read.set_offset(offset);
  read.set_bytes(chunk_bytes);
  return q;
}

request backup_taking::ask_its_node(const pb::Query& q) const {
  return ask_node(q, on_, timeout_ms_);
}

/// Builds the requests that release the snapshot. A read at the end of a file tells the node that
/// the client has finished with that file.
std::vector<request> backup_taking::what_forgets() const {
  std::vector<request> out;
  for (const auto& one : image_.files()) {
    auto q = read_at(one, one.bytes());
    q.mutable_file_read()->set_gives_up(disk_ < image_.files_size());
    out.push_back(ask_its_node(q));
  }
  return out;
}

task::step backup_taking::release_snapshot(command_result end) {
  end_ = std::move(end);
  doing_ = work::release;
  task::step out{.what = task::step::kind::send, .send = what_forgets()};
  to_forget_ = out.send.size();
  return out;
}

}  // namespace blixard::cli
