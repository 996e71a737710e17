// Represents jobs as cluster tasks (task_board.hpp). A task can start before its job's thread and
// end after it:
//
//   image add FILE, backup restore    upload ─► job
//   vm import                         upload ─► job
//   image add URL, snapshot create              job
//   backup create                               job ─► the client reads the files
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "messages/domain/restores.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/images/jobs.hpp"

namespace blixard::images {
namespace {

/// Limits the uploads that are tracked as tasks. Further uploads proceed without a task.
constexpr std::size_t uploads_known_max = 256;
constexpr std::uint64_t touch_every_bytes = 16 * limits::MiB;
/// How long a cancellation is remembered, so that a client that was suspended at the time cannot
/// simply restart its upload.
constexpr std::chrono::milliseconds cancellation_kept_for = std::chrono::hours{1};

pb::Task image_task(const std::string& name, const std::string& tenant, const std::string& vm) {
  pb::Task out;
  out.set_kind(vm.empty() ? pb::Task::IMAGE : pb::Task::RESTORE);
  out.set_name(name);
  out.set_tenant(tenant);
  out.set_vm(vm);
  return out;
}

pb::Task task_of(const pb::JobStart& wanted) {
  if (const auto& take = wanted.snapshot(); wanted.has_snapshot()) {
    auto out = image_task(take.name(), std::string{tenant_or_default(take.tenant())}, take.vm());
    out.set_kind(take.name().empty() ? pb::Task::BACKUP : pb::Task::SNAPSHOT);
    return out;
  }
  if (const auto& back = wanted.restore(); wanted.has_restore()) {
    auto out = image_task(back.has_attach() ? back.vm() : "",
                          std::string{tenant_or_default(back.tenant())}, target_vm_of(back));
    out.set_backup_of(back.vm());
    if (back.has_test() && back.has_copy()) out.set_name(row_key_of(back.copy()));
    out.set_kind(back.has_test()     ? pb::Task::BACKUP_TEST
                 : back.has_attach() ? pb::Task::ATTACH
                 : back.browse()     ? pb::Task::BROWSE
                                     : pb::Task::RESTORE);
    return out;
  }
  const auto& image = wanted.image();
  auto out = image_task(image.name(), image.tenant(), image.vm());
  if (image.has_foreign()) out.set_kind(pb::Task::IMPORT);
  if (!image.url().empty()) out.set_source(pb::Task::FROM_URL);
  if (!image.path().empty()) out.set_source(pb::Task::FROM_NODE);
  return out;
}

/// Removes the URL from an error, because the error becomes an event and the URL may contain a
/// secret.
error without_url(error e, const std::string& url) {
  constexpr std::string_view instead = "the download";
  for (auto at = e.message.find(url); !url.empty() && at != std::string::npos;
       at = e.message.find(url, at + instead.size()))
    e.message.replace(at, url.size(), instead);
  return e;
}

/// A repeated restore may have planned other nodes for the further replicas.
bool is_same_work(pb::JobStart a, pb::JobStart b) {
  for (auto* one : {&a, &b})
    if (one->restore().has_restore()) one->mutable_restore()->mutable_restore()->clear_nodes();
  return a.image().SerializeAsString() == b.image().SerializeAsString() &&
         a.restore().SerializeAsString() == b.restore().SerializeAsString() &&
         a.snapshot().SerializeAsString() == b.snapshot().SerializeAsString();
}

}  // namespace

// ------------------------------------------------------------------ before the job

/// An upload starts with a chunk that has the total size and no data.
tl::expected<std::uint64_t, error> jobs::upload_for_task(const pb::Upload& chunk,
                                                         const principal& by) {
  const auto& purpose = chunk.purpose();
  auto known = uploads_.find(purpose.job());
  if (known == uploads_.end()) {
    if (purpose.job() == 0 || chunk.total() == 0 || uploads_.size() >= uploads_known_max)
      return write_chunk(chunk);
    auto what = image_task(purpose.name(), purpose.tenant(), purpose.vm());
    if (purpose.foreign()) what.set_kind(pb::Task::IMPORT);
    what.mutable_progress()->set_step(pb::Task::UPLOADING);
    what.mutable_progress()->set_total(chunk.total());
    known = uploads_.try_emplace(purpose.job()).first;
    known->second.task = board_.begin(std::move(what), by);
    known->second.tenant = purpose.tenant();
  }
  auto& u = known->second;
  u.last_poll = clock::now();
  if (auto stop = u.task.status().stop) return tl::unexpected(std::move(*stop));
  if (chunk.total() != 0) u.total = chunk.total();
  if (u.files.size() < uploads_known_max && !u.files.contains(chunk.id()) &&
      check_image_pool(purpose.pool()))
    u.files.emplace(chunk.id(), purpose.pool());
  // Touch the completed files, so that they do not expire while the last one is being uploaded.
  if (chunk.offset() % touch_every_bytes < chunk.data().size())
    for (const auto& [id, pool] : u.files)
      ::utimensat(AT_FDCWD, path_of_upload(id, pool).c_str(), nullptr, 0);
  auto received_bytes = write_chunk(chunk);
  if (received_bytes)
    u.task.progress(pb::Task::UPLOADING, *received_bytes, u.total);
  else
    u.task.end(received_bytes.error());
  return received_bytes;
}

running_task jobs::task_for(const pb::JobStart& wanted, const principal& by) {
  auto uploaded = uploads_.extract(wanted.id());
  if (uploaded) return std::move(uploaded.mapped().task);
  auto task = task_of(wanted);
  task.set_part_of(wanted.workflow());
  task.set_step(wanted.step());
  return board_.begin(std::move(task), by);
}

tl::expected<pb::Image, error> jobs::do_job(const pb::JobStart& wanted, job_watcher watcher) {
  job j{wanted, principal::of_node(node_id{self_})};
  j.watcher = std::move(watcher);
  if (!wanted.has_snapshot()) j.task = board_.begin(task_of(wanted), j.by);
  run(j);
  if (j.shown.error() == 0) return j.shown.image();
  return tl::unexpected(
      make_error(static_cast<errc>(j.shown.error()), j.shown.message(), j.shown.hint()));
}

const jobs::job* jobs::find_identical_job(const pb::JobStart& wanted, const principal& by) const {
  const auto it = std::ranges::find_if(all_, [&](const auto& each) {
    const job& j = *each.second;
    return wanted.lasts() && wanted.workflow() == 0 && outlives_client(j) && !j.is_finished &&
           !j.is_displaced && should_continue(j) && j.by.who().name() == by.who().name() &&
           is_same_work(j.wanted, wanted);
  });
  return it == all_.end() ? nullptr : it->second.get();
}

bool jobs::outlives_client(const job& j) { return j.wanted.lasts() && j.task.status().id != 0; }

// ------------------------------------------------------------------ after the job

/// Ends the job's task. A backup's task stays open until the client has read the files.
void jobs::end_task(const job& j, const tl::expected<pb::Image, error>& made) {
  if (!made)
    j.task.end(without_url(made.error(), j.wanted.image().url()));
  else if (!made->name().empty())
    j.task.done();
  else if (j.is_cancelled)
    j.task.cancel();
}

const jobs::job* jobs::job_of_backup(std::string_view hash) const {
  if (!store::is_backup_file(hash)) return nullptr;
  std::uint64_t id = 0;
  for (const char c : hash.substr(0, sizeof id)) id = id << 8U | static_cast<unsigned char>(c);
  const auto it = all_.find(id);
  return it == all_.end() ? nullptr : it->second.get();
}

void jobs::was_read(const pb::FileRead& chunk) const {
  const auto* j = job_of_backup(chunk.hash());
  if (j == nullptr) return;
  const std::scoped_lock lock{j->mutex};
  std::uint64_t done = 0;
  std::uint64_t total = 0;
  for (const auto& file : j->shown.image().files()) {
    if (file.hash() == chunk.hash() && chunk.offset() >= file.bytes())
      return chunk.gives_up() ? j->task.cancel() : j->task.done();
    if (file.hash() == chunk.hash()) done = total + chunk.offset();
    total += file.bytes();
  }
  j->task.progress(pb::Task::SENDING, done, total);
}

std::optional<error> jobs::why_removed(const pb::FileRead& chunk) const {
  const auto* j = job_of_backup(chunk.hash());
  return j == nullptr ? std::nullopt : j->task.status().stop;
}

void jobs::remove_backup(const job& j) const {
  const std::scoped_lock lock{j.mutex};
  for (const auto& file : j.shown.image().files())
    if (store::is_backup_file(file.hash())) files_.remove(file.hash());
}

/// Ends the cancelled tasks of uploads and finished jobs. A running job handles cancellation in its
/// own thread.
void jobs::end_stopped_tasks() {
  for (const auto& [id, j] : all_)
    if (const auto stop = j->task.status().stop; stop && j->is_finished) {
      remove_backup(*j);
      j->task.end(*stop);
    }
  for (auto& [id, u] : uploads_)
    if (const auto stop = u.task.status().stop) {
      for (const auto& [file, pool] : std::exchange(u.files, {}))
        ::unlink(path_of_upload(file, pool).c_str());
      u.task.end(*stop);
    }
  std::erase_if(uploads_, [this](const auto& each) {
    const upload_task& u = each.second;
    return clock::now() - u.last_poll >= (u.task.status().stop ? cancellation_kept_for : timeout_);
  });
}

}  // namespace blixard::images
