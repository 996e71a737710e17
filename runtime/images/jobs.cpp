#include "runtime/images/jobs.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <condition_variable>
#include <cstdlib>
#include <optional>

#include "messages/domain/error_details.hpp"
#include "messages/limits.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/checksum_list.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/url.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/images/cd.hpp"
#include "runtime/images/program.hpp"
#include "runtime/vm/qemu/firmware.hpp"

namespace blixard::images {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t running_max = 8;
/// An attached backup has no time limit, so it must not take the place of other jobs.
constexpr std::size_t attached_max = 16;
constexpr auto finished_job_ttl = 10min;
constexpr auto response_timeout = 10s;
constexpr auto task_begin_timeout = 60s;

pb::Answer error_answer(const error& e) {
  pb::Answer a;
  set_error(a, e);
  return a;
}

bool is_url(const std::string& text) {
  return text.starts_with("http://") || text.starts_with("https://");
}

const char* step_name(pb::Task::Step step) {
  if (step == pb::Task::DOWNLOADING) return "downloading";
  if (step == pb::Task::BOOTING || step == pb::Task::SENDING) return "booting";
  return step == pb::Task::COPYING ? "copying" : "checking";
}

}  // namespace

void jobs::stop() {
  worker_.stop();
  all_.clear();
}

// ------------------------------------------------------------------ uploads

bool jobs::should_continue(const job& j) const {
  if (j.watcher.should_continue
          ? !j.watcher.should_continue()
          : clock::now() - j.last_poll.load() >= timeout_ && !outlives_client(j))
    j.is_cancelled = true;
  if (!j.is_proposed && j.task.status().stop) j.is_cancelled = true;
  return !worker_.is_stopping() && !j.is_cancelled;
}

error jobs::cancellation_error(const job& j) const {
  if (auto stop = j.task.status().stop; stop && !j.is_proposed) return std::move(*stop);
  return worker_.is_stopping()
             ? make_error(errc::unavailable, "the node is stopping")
             : make_error(errc::cancelled, "cancelled: no client is waiting for it any more");
}

/// Uploads are not synced, so the name contains the boot id and an upload starts over after a
/// reboot.
std::string jobs::path_of_upload(std::uint64_t id, const std::string& pool) const {
  return (pool.empty() ? files_.directory() : files_.directory_in(pool)) + "/" + upload_prefix() +
         hex_digits(id);
}

checked jobs::check_image_pool(const std::string& pool) const {
  if (pool.empty() || (is_dns_label(pool) && files_.directory_in(pool) != files_.directory()))
    return {};
  return tl::unexpected(
      make_error(errc::not_found,
                 "node " + std::to_string(self_) + " has no usable pool " + describe::quote(pool),
                 "see `pool list`, and connect to a node that has the pool"));
}

std::string jobs::upload_prefix() { return "upload-" + hex_digits(vm::boot_id_hash()) + "-"; }

tl::expected<std::uint64_t, error> jobs::write_chunk(const pb::Upload& chunk) const {
  const auto& purpose = chunk.purpose();
  if (auto ok = check_image_pool(purpose.pool()); !ok) return tl::unexpected(ok.error());
  const auto path = path_of_upload(chunk.id(), purpose.pool());
  const auto directory = path.substr(0, path.rfind('/'));
  // Only the first chunk creates the file, because later chunks may still arrive after a rejection.
  const bool begins = chunk.offset() == 0 && !chunk.data().empty();
  const unique_fd fd{::open(path.c_str(), O_RDWR | O_CLOEXEC | (begins ? O_CREAT : 0), 0600)};
  if (!fd && (begins || errno != ENOENT))
    return tl::unexpected(system_error("cannot create " + path));
  const auto received_bytes = size_of(path);
  const bool is_next = fd && !chunk.data().empty() && chunk.offset() == received_bytes;
  const auto zeroes = std::min(chunk.zeroes(), UINT64_MAX / 2);  // the sum must not overflow
  const auto end = is_next ? received_bytes + chunk.data().size() + zeroes : 0;
  const auto takes = std::max(chunk.takes(), !fd && chunk.data().empty() ? purpose.takes() : 0);
  if (auto fits = check_fits(directory, "FILE", std::max(chunk.total(), end),
                             takes - std::min(takes, received_bytes));
      !fits) {
    ::unlink(path.c_str());
    return tl::unexpected(fits.error());
  }
  if (is_next) {
    auto done = check_free_space(directory, chunk.data().size()).and_then([&] {
      return write_sparse(fd.get(), chunk.offset(), chunk.data());
    });
    // Reject an unusable file after its first chunk instead of after the whole upload.
    if (done && received_bytes == 0 && !chunk.purpose().foreign())
      if (auto found = detect_format(path, "FILE"); !found) done = tl::unexpected(found.error());
    if (done && zeroes != 0 && ::ftruncate(fd.get(), static_cast<off_t>(end)) != 0)
      done = tl::unexpected(system_error("cannot set the size of " + path));
    if (!done) {
      ::unlink(path.c_str());
      return tl::unexpected(done.error());
    }
  }
  return size_of(path);
}

pb::Answer jobs::upload(const pb::Upload& chunk, const principal& by) {
  const auto received_bytes = upload_for_task(chunk, by);
  if (!received_bytes) return error_answer(received_bytes.error());
  pb::Answer a;
  a.mutable_job()->set_id(chunk.id());
  a.mutable_job()->set_done_bytes(*received_bytes);
  a.mutable_job()->set_accepts_zeroes(true);
  return a;
}

// ------------------------------------------------------------------ jobs

bool jobs::is_open_to(const pb::Query& q, const may_change& tenants) const {
  constexpr std::string_view all_tenants = "*";
  const auto of_image = [&](std::string_view tenant) {
    return tenants(tenant.empty() ? all_tenants : tenant);
  };
  const auto& purpose = q.upload().purpose();
  const auto id =
      q.job_start().id() | q.job_show() | q.job_end() | purpose.job() | q.backup_read().job();
  if (purpose.job() != 0 && !of_image(purpose.tenant())) return false;
  if (const auto u = uploads_.find(id); u != uploads_.end()) return of_image(u->second.tenant);
  if (q.has_file_read() && !store::is_backup_file(q.file_read().hash()))
    return true;  // the state machine checks access to images
  const auto it = all_.find(id);
  const job* j = q.has_file_read()  ? job_of_backup(q.file_read().hash())
                 : it == all_.end() ? nullptr
                                    : it->second.get();
  if (j == nullptr) return !q.has_file_read() || tenants(all_tenants);
  const auto& wanted = j->wanted;
  if (wanted.has_restore()) return tenants(tenant_or_default(wanted.restore().tenant()));
  if (wanted.has_snapshot() ? !tenants(tenant_or_default(wanted.snapshot().tenant()))
                            : !of_image(wanted.image().tenant()))
    return false;
  if (q.has_file_read()) j->last_poll = clock::now();
  return true;
}

pb::Answer jobs::start(const pb::JobStart& wanted, const principal& by) {
  if (all_.contains(wanted.id())) return show(wanted.id());
  const auto& pool = wanted.image().pool();
  if (const auto ok = check_image_pool(pool); !ok) return error_answer(ok.error());
  for (const auto& more : wanted.image().more())
    if (const auto ok = check_image_pool(more.pool()); !ok) return error_answer(ok.error());
  tidy();
  if (const auto* same = find_identical_job(wanted, by)) {
    ::unlink(path_of_upload(wanted.image().upload(), pool).c_str());
    uploads_.erase(wanted.id());
    return show(same->wanted.id());
  }
  const bool attaches = wanted.restore().has_attach();
  const auto busy = std::ranges::count_if(all_, [attaches](const auto& j) {
    return !j.second->is_finished && j.second->wanted.restore().has_attach() == attaches &&
           !j.second->wanted.restore().browse();
  });
  if (attaches && static_cast<std::size_t>(busy) >= attached_max)
    return error_answer(make_error(
        errc::quota_exceeded,
        "the VM's node serves " + std::to_string(attached_max) + " attached backups, the maximum",
        "see `task list --kind attach`"));
  // A task has stopped a VM for these, so they do not wait behind downloads.
  const bool is_urgent =
      wanted.workflow() != 0 && (wanted.has_snapshot() || wanted.restore().restore().replace());
  const auto reserved = is_urgent ? running_max : 0;
  if (wanted.restore().browse()) {
    if (const auto room = make_room_to_browse(by); !room) return error_answer(room.error());
  } else if (!attaches && static_cast<std::size_t>(busy) >= running_max + reserved) {
    auto e = make_error(errc::overloaded, "this node is already working on " +
                                              std::to_string(running_max) +
                                              " images, snapshots and restores");
    e.retry_after_ms = 1000;
    return error_answer(e);
  }
  auto& j = *(all_[wanted.id()] = std::make_unique<job>(wanted, by));
  j.task = task_for(wanted, by);
  j.shown.set_id(wanted.id());
  if (!pool.empty()) j.directory = files_.directory_in(pool);
  // Rename the uploads so that no client can modify them after they are hashed. A missing upload is
  // reported later.
  if (const auto& image = wanted.image(); image.upload() != 0) {
    const auto own = sources_of(j);
    for (std::size_t i = 0; i < own.size(); ++i) {
      const auto upload = i == 0 ? image.upload() : image.more(static_cast<int>(i) - 1).upload();
      (void)::rename(path_of_upload(upload, own[i].pool).c_str(), own[i].path.c_str());
    }
  }
  if (const auto started = worker_.start([this, &j] { run(j); }); !started) {
    if (wanted.has_image())
      for (const auto& one : sources_of(j)) ::unlink(one.path.c_str());
    finish_job(j, tl::unexpected(started.error()));
  }
  return show(wanted.id());
}

pb::Answer jobs::show(std::uint64_t id) const {
  const auto it = all_.find(id);
  if (it == all_.end())
    return error_answer(
        make_error(errc::not_found, "this job does not exist on the node",
                   "the node was restarted in the meantime: run the command again"));
  it->second->last_poll = clock::now();
  const std::scoped_lock lock{it->second->mutex};
  pb::Answer a;
  *a.mutable_job() = it->second->shown;
  a.mutable_job()->set_task(it->second->task.status().id);
  return a;
}

pb::Answer jobs::end(std::uint64_t id) {
  ::unlink(path_of_upload(id, {}).c_str());
  for (const auto& [job_id, u] : uploads_)
    if (u.files.contains(id)) ::unlink(path_of_upload(id, u.files.at(id)).c_str());
  if (const auto it = all_.find(id); it != all_.end()) {
    auto& j = *it->second;
    j.is_cancelled = true;
    remove_backup(j);
    if (j.is_finished) j.task.cancel();
  }
  std::erase_if(uploads_,
                [id](const auto& u) { return u.first == id || u.second.files.contains(id); });
  pb::Answer a;
  a.mutable_done();
  return a;
}

void jobs::tidy() {
  end_stopped_tasks();
  const auto now = clock::now();
  std::erase_if(all_, [&](auto& item) {
    auto& j = *item.second;
    return j.is_finished && now - std::max(j.ended, j.last_poll.load()) > finished_job_ttl;
  });
}

void jobs::run(job& j) const {
  std::optional<background> low_priority;
  if (j.wanted.has_image()) low_priority.emplace();
  auto image =
      j.wanted.has_restore() ? restore_backup(j)
      : j.wanted.has_snapshot()
          ? take_snapshot(j, j.wanted.snapshot()).and_then([&](const pb::Image& taken) {
              return taken.name().empty() ? tl::expected<pb::Image, error>{taken} : add(j, taken);
            })
          : import(j);
  finish_job(j, std::move(image));
}

void jobs::finish_job(job& j, tl::expected<pb::Image, error> image) const {
  {
    const std::scoped_lock lock{j.mutex};
    if (!image && j.space_error.code != errc::ok) image = tl::unexpected(j.space_error);
    if (!image && !should_continue(j) && !worker_.is_stopping())
      image = tl::unexpected(cancellation_error(j));
    end_task(j, image);
    if (image) {
      *j.shown.mutable_image() = std::move(*image);
    } else {
      j.shown.set_error(static_cast<std::uint32_t>(image.error().code));
      j.shown.set_message(image.error().message);
      j.shown.set_hint(image.error().hint);
    }
    j.shown.set_ended(true);
  }
  j.ended = clock::now();
  j.is_finished = true;
}

progress_fn jobs::progress_of(job& j, pb::Task::Step step, std::uint64_t total) const {
  return [this, &j, step, total](std::uint64_t done) {
    j.task.progress(step, done, total);
    if (j.watcher.progress) j.watcher.progress(step, done, total);
    const std::scoped_lock lock{j.mutex};
    j.shown.set_doing(step_name(step));
    j.shown.set_done_bytes(done);
    j.shown.set_total_bytes(total);
    if (auto space = check_free_space(j.directory.empty() ? files_.directory() : j.directory, 0);
        !space)
      j.space_error = space.error();
    return should_continue(j) && j.space_error.code == errc::ok;
  };
}

std::string jobs::file_of_job(job& j, const std::string& suffix, const std::string& pool) const {
  auto path = files_.temporary("job", hex_digits(j.wanted.id()) + suffix, pool);
  const std::scoped_lock lock{j.mutex};
  j.directory = path.substr(0, path.rfind('/'));
  return path;
}

std::vector<jobs::incoming_file> jobs::sources_of(const job& j) const {
  const auto& what = j.wanted.image();
  const auto of_job = [&](std::size_t place, const std::string& pool) {
    return files_.temporary("job", hex_digits(j.wanted.id()) + "-" + std::to_string(place), pool);
  };
  std::vector<incoming_file> out;
  if (what.upload() == 0) {
    out.push_back({files_.temporary("job", hex_digits(j.wanted.id()), what.pool()),
                   what.path().empty() ? what.url() : what.path(),
                   what.hash(),
                   {},
                   what.pool()});
    return out;
  }
  out.push_back({of_job(0, what.pool()), "FILE", what.hash(), {}, what.pool()});
  for (const auto& more : what.more()) {
    const auto& pool = more.has_pool() ? more.pool() : what.pool();
    out.push_back(
        {of_job(out.size(), pool), "FILE:" + more.disk(), more.hash(), more.disk(), pool});
  }
  return out;
}

/// Adds all files of the image, or none of them.
tl::expected<pb::Image, error> jobs::import(job& j) const {
  const auto& what = j.wanted.image();
  auto all = sources_of(j);
  pb::Image image;
  image.set_name(what.name());
  image.set_passing(what.passing());
  image.set_tenant(what.tenant());
  if (!what.stack().empty()) image.mutable_meta()->set_stack(what.stack());
  if (const auto url = split_url(what.url());
      url && !url->has_user && what.url().find('?') == std::string::npos)
    image.set_url(what.url());
  image.set_checksum(what.hash());
  const auto finish = [&](const std::vector<std::string>& paths,
                          checked done) -> tl::expected<pb::Image, error> {
    const bool is_for_vm = !what.create().empty();
    if (done && is_for_vm) done = create_vm_from(j, image, paths);
    for (int i = 0; const auto& path : paths) {
      if (done && !is_for_vm) done = files_.place(path, image.files(i++).hash());
      ::unlink(path.c_str());  // unless it was moved
    }
    if (!done) return tl::unexpected(done.error());
    return is_for_vm ? image : add(j, image);
  };
  if (what.has_foreign()) {
    const auto made = convert_foreign(j, all, image);
    for (const auto& one : all) ::unlink(one.path.c_str());
    if (!made) return tl::unexpected(made.error());
    for (auto& file : *image.mutable_files()) file.set_pool(what.pool());
    return finish(*made, {});
  }
  auto done = what.upload() != 0 ? checked{} : fetch_file(j, all.front());
  image.set_checksum(all.front().hash);
  for (const auto& one : all)
    if (done) done = verify_and_describe(j, one, *image.add_files());
  if (done)
    image.set_firmware(detect_firmware(all.front().path, image.files(0).format(),
                                       [&] { return should_continue(j); }));
  if (done && all.size() == 1) record_cd_info(all.front().path, image);
  if (done && !should_continue(j)) done = tl::unexpected(cancellation_error(j));
  std::vector<std::string> paths(all.size());
  std::ranges::transform(all, paths.begin(), &incoming_file::path);
  return finish(paths, done);
}

checked jobs::identify(const std::string& path, const progress_fn& progress, pb::ImageFile& as,
                       bool is_converted) const {
  as.set_sparse_digest(is_converted || is_mostly_holes(size_of(path), allocated_bytes_of(path)));
  return hash_file(path, progress, as.sparse_digest() ? digest_kind::sparse : digest_kind::sha256)
      .map([&](const std::string& hash) { as.set_hash(hash); });
}

/// Copies the source to the file's path, from a local file or from a web server.
checked jobs::fetch_file(job& j, incoming_file& file) const {
  const auto& what = j.wanted.image();
  const auto& path = file.path;
  const auto directory = path.substr(0, path.rfind('/'));
  if (!what.path().empty()) {
    if (what.path().front() != '/')
      return tl::unexpected(
          make_error(errc::invalid_argument, what.path() + " is not an absolute path"));
    const auto size = size_of(what.path());
    return detect_format(what.path(), what.path())
        .and_then([&](const image_info&) {
          return check_fits(directory, what.path(), size, allocated_bytes_of(what.path()));
        })
        .and_then([&] {
          return copy_sparse_file(what.path(), path, progress_of(j, pb::Task::COPYING, size));
        });
  }
  if (!is_url(what.url()) || (what.hash().empty() && what.checksum_file().empty()))
    return tl::unexpected(
        make_error(errc::invalid_argument,
                   "an image needs a file, or an http(s) URL with a sha256 or sha512 checksum"));
  if (!what.checksum_file().empty() && !services_.mirror.empty())
    file.shown = services_.mirror + "/" + what.url().substr(what.url().find("://") + 3);
  if (file.hash.empty())
    if (auto found = fetch_checksum(j, what.checksum_file(), file); !found) return found;
  return download(j, file.shown, path, 0);
}

checked jobs::fetch_checksum(job& j, const std::string& name, incoming_file& file) const {
  constexpr std::uint64_t list_max_bytes = limits::MiB;
  const auto name_at = file.shown.rfind('/') + 1;
  const auto url = file.shown.substr(0, name_at) + name;
  const auto list = download(j, url, file.path, list_max_bytes).and_then([&] {
    return read_file(file.path, list_max_bytes);
  });
  ::unlink(file.path.c_str());
  if (!list) return tl::unexpected(list.error());
  const auto sum = find_checksum(*list, file.shown.substr(name_at));
  if (!sum) return tl::unexpected(make_error(errc::not_found, url + " " + sum.error().message));
  file.hash = *sum;
  return {};
}

/// Detects the firmware that the image needs. If the first sectors are compressed, qemu-img unpacks
/// only those.
pb::Firmware jobs::detect_firmware(const std::string& path, const std::string& format,
                                   const std::function<bool()>& keep_going) const {
  auto head = vm::head_of_disk(path, format);
  if (head.empty() && format == "qcow2") {
    const auto part = path + "-head";
    if (run_program({"qemu-img", "dd", "-f", "qcow2", "-O", "raw", "bs=65536", "count=1",
                     "if=" + path, "of=" + part},
                    keep_going))
      head = vm::head_of_disk(part, "raw");
    ::unlink(part.c_str());
  }
  return head.empty() ? pb::FIRMWARE_UNKNOWN : vm::firmware_of(head);
}

checked jobs::verify_and_describe(job& j, const incoming_file& from, pb::ImageFile& as) const {
  const auto size = size_of(from.path);
  if (size == 0)
    return tl::unexpected(make_error(errc::not_found, "no data was received from " + from.shown));
  const auto info = detect_format(from.path, from.shown);
  if (!info) return tl::unexpected(info.error());
  const auto progress = progress_of(j, pb::Task::CHECKING, size);
  if (auto complete = check_complete(from.path, *info, from.shown, [&] { return progress(0); });
      !complete)
    return complete;
  const bool is_longer = from.hash.size() > sha256::bytes;
  // An image keeps the SHA-256 that it was announced with.
  auto identified =
      from.hash.empty() || is_longer
          ? identify(from.path, progress, as)
          : hash_file(from.path, progress).map([&](const std::string& hash) { as.set_hash(hash); });
  if (!identified) return identified;
  const auto actual = is_longer ? hash_file(from.path, progress, digest_kind::sha512)
                                : tl::expected<std::string, error>{as.hash()};
  if (!actual) return tl::unexpected(actual.error());
  if (!from.hash.empty() && from.hash != *actual)
    return tl::unexpected(make_error(errc::conflict,
                                     from.shown + " has the " +
                                         (is_longer ? "sha512 " : "sha256 ") + hex_encode(*actual) +
                                         ", not " + hex_encode(from.hash),
                                     "the file is damaged, or is not the version that you expect"));
  as.set_bytes(size);
  as.set_disk_bytes(info->disk_bytes);
  as.set_format(info->format);
  as.set_disk(from.disk);
  as.set_pool(from.pool);
  return {};
}

/// Waits until the job has a task id. The id lets the log order the job's result against a `task
/// cancel`.
checked jobs::wait_for_task(const job& j) const {
  for (const auto until = clock::now() + task_begin_timeout; !j.task.status().is_known;) {
    if (!should_continue(j)) return tl::unexpected(cancellation_error(j));
    if (clock::now() > until)
      return tl::unexpected(make_error(errc::timeout, "the cluster has not responded for a minute",
                                       "see `cluster status`"));
    std::this_thread::sleep_for(5ms);
  }
  return should_continue(j) ? checked{} : tl::unexpected(cancellation_error(j));
}

tl::expected<pb::Image, error> jobs::add(const job& j, const pb::Image& image) const {
  if (auto known = wait_for_task(j); !known) return tl::unexpected(known.error());
  j.is_proposed = true;
  return propose_image(j, image, j.task.status().id);
}

tl::expected<pb::Image, error> jobs::propose_image(const job& j, const pb::Image& image,
                                                   std::uint64_t task) const {
  pb::Command c;
  c.mutable_image_add()->set_task(task);
  auto& added = *c.mutable_image_add()->mutable_image() = image;
  for (auto* list : {added.mutable_files(), added.mutable_memory_files()})
    for (auto& file : *list)  // at least 1, because 0 means unknown
      file.set_used_bytes(
          std::max<std::uint64_t>(allocated_bytes_of(files_.path_of(file.hash())), 1));
  c.mutable_image_add()->set_node(self_);
  const auto a = propose_for(j, c);
  if (!a) return tl::unexpected(a.error());
  if (a->images().items_size() != 1)
    return tl::unexpected(make_error(errc::internal, "the response contains no image"));
  return a->images().items(0);
}

/// Sends a request and retries after transient errors.
tl::expected<pb::Answer, error> jobs::request_with_retries(const job& j,
                                                           const send_fn& send) const {
  for (int i = 1;; ++i) {
    if (!should_continue(j)) return tl::unexpected(cancellation_error(j));
    auto a = request_once(j, send);
    const auto code = static_cast<errc>(a.error());
    if (code == errc::ok) return a;
    if (i == attempts_max || !may_work_later(code)) return tl::unexpected(error_in(a));
    std::this_thread::sleep_for(retry_delay);
  }
}

pb::Answer jobs::request_once(const job& j, const send_fn& send) const {
  struct slot {
    std::mutex mutex;
    std::condition_variable ready;
    std::optional<pb::Answer> answer;
  };
  auto s = std::make_shared<slot>();  // the response may arrive after this function returns
  send([s](const pb::Answer& a) {
    const std::scoped_lock lock{s->mutex};
    s->answer = a;
    s->ready.notify_all();
  });
  std::unique_lock lock{s->mutex};
  for (auto left = response_timeout; !s->answer && left > 0s && should_continue(j); left -= 1s)
    s->ready.wait_for(lock, 1s);
  return s->answer ? *s->answer : error_answer(make_error(errc::timeout, "the request timed out"));
}

}  // namespace blixard::images
