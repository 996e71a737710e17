#include "runtime/cli/commands/data/backup_create.hpp"

#include <utility>

#include "messages/domain/vm_pending.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

backup_download::backup_download(const procedure_plan& plan)
    : inv_(plan.inv),
      timeout_ms_(plan.timeout_ms),
      job_("backup of " + plan.inv.args[0], timeout_ms_) {}

task::step backup_download::start(task_clock now) {
  manifest_.taken_ms = now.wall_ms;
  request_context c;
  c.timeout_ms = timeout_ms_;
  return send_one(inv_.spec->build(inv_, c));
}

task::step backup_download::on_reply(const reply& r, task_clock /*now*/, std::size_t which) {
  if (stage_ == stage::vm) return on_vm(result_of(r));
  if (stage_ == stage::copy) return on_chunk(which, result_of(r));
  if (stage_ == stage::snapshot) {
    if (auto next = job_.on_reply(r)) return std::move(*next);
    end_ = job_.end();
    if (!end_.ok()) return finish_with(std::move(end_));
    image_ = end_.answer->images().items(0);
    manifest_.frozen = image_.source().frozen();
    snapshot_node_ = end_.node;
    stage_ = stage::copy;
    return begin_copy(which + 1);
  }
  if (--pending_releases_ > 0) return {.what = task::step::kind::send};
  if (!end_.ok()) return finish_with(std::move(end_));
  stage_ = stage::conclude;
  return conclude();
}

task::step backup_download::on_timer(task_clock /*now*/) {
  if (stage_ == stage::conclude) return conclude();
  return stage_ == stage::snapshot ? job_.on_timer() : continue_copy();
}

std::vector<request> backup_download::cleanup_requests() {
  if (stage_ == stage::snapshot) return job_.cleanup_requests();
  return stage_ == stage::copy || stage_ == stage::release ? release_requests()
                                                           : std::vector<request>{};
}

task::step backup_download::on_vm(command_result got) {
  if (!got.ok()) return finish_with(std::move(got));
  auto vm = got.answer->vm();
  apply_pending_settings(vm);  // include the changes that wait for the next start
  manifest_.spec = vm.spec();
  manifest_.had.set_uuid(vm.uuid());
  *manifest_.had.mutable_nics() = vm.nics();
  stage_ = stage::snapshot;
  pb::JobStart what;
  auto& snapshot_request =
      *what.mutable_snapshot();  // An unnamed snapshot is private to this backup.
  snapshot_request.set_tenant(build::tenant_of(inv_));
  snapshot_request.set_vm(inv_.args[0]);
  return job_.start(std::move(what), {});
}

pb::Query backup_download::read_at(const pb::ImageFile& file, std::uint64_t offset) {
  pb::Query q;
  auto& read = *q.mutable_file_read();
  read.set_hash(file.hash());
  read.set_offset(offset);
  read.set_bytes(chunk_bytes);
  return q;
}

request backup_download::snapshot_node_query(const pb::Query& q) const {
  return node_query(q, snapshot_node_, timeout_ms_);
}

/// Builds the requests that release the snapshot. A read at the end of a file tells the node that
/// the client has finished with that file.
std::vector<request> backup_download::release_requests() const {
  std::vector<request> out;
  for (const auto& one : image_.files()) {
    auto q = read_at(one, one.bytes());
    q.mutable_file_read()->set_gives_up(disk_ < image_.files_size());
    out.push_back(snapshot_node_query(q));
  }
  return out;
}

task::step backup_download::release_snapshot(command_result end) {
  end_ = std::move(end);
  stage_ = stage::release;
  task::step out{.what = task::step::kind::send, .send = release_requests()};
  pending_releases_ = out.send.size();
  return out;
}

}  // namespace blixard::cli
