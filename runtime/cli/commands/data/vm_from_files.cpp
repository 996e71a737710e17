#include "runtime/cli/commands/data/vm_from_files.hpp"

#include <algorithm>
#include <functional>
#include <map>

#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

task::step vm_from_files::on_reply(const reply& r, task_clock now, std::size_t /*which*/) {
  switch (stage_) {
    case stage::first: {
      auto got = result_of(r);
      if (!connected_) connected_ = got.node;
      return on_first_answer(std::move(got), now);
    }
    case stage::check: {
      auto got = result_of(r);
      if (got.ok()) pool_ = got.answer->vm().spec().pool();
      if (!pool_.empty()) node_with_pool_ = node_id{got.answer->vm().node()};
      if (const auto* vm = got.ok() ? &got.answer->vm() : nullptr;
          vm != nullptr && !vm->disks().empty() && !vm->disks(0).copies().empty()) {
        node_with_pool_ = node_id{vm->disks(0).copies(0).node()};
        for (const auto& disk : vm->disks()) disk_pools_.push_back(disk.pool());
      }
      return on_check(std::move(got));
    }
    case stage::image:
      return on_image(result_of(r), now);
    case stage::upload: {
      auto& file = files_[files_uploaded_].file_upload;
      if (auto next = file.on_reply(r)) return upload_step(std::move(*next));
      return file.end().ok() ? upload_next_or_import() : upload_step(finish_with(file.end()));
    }
    case stage::job:
      if (auto next = job_->on_reply(r)) return std::move(*next);
      if (!job_->end().ok()) return finish_with(with_file_names(job_->end()));
      if (disk_pools_.empty()) return create_vm(job_->end(), now);
      stage_ = stage::show;
      return send_one(build::show_vm_or_disk(import_.tenant(), import_.vm(), false, context()));
    case stage::show:
    case stage::create:
      return on_vm_created(result_of(r), now);
    case stage::roll_back:
      break;
  }
  return finish_with(std::move(end_));
}

task::step vm_from_files::on_timer(task_clock now) {
  if (stage_ == stage::first) return start(now);
  return stage_ == stage::job ? job_->on_timer()
                              : upload_step(files_[files_uploaded_].file_upload.on_timer());
}

std::vector<request> vm_from_files::cleanup_requests() {
  if (stage_ == stage::create || stage_ == stage::roll_back) return {delete_image({})};
  if (stage_ != stage::upload && stage_ != stage::job) return {};
  auto out = job_->cleanup_requests();
  if (keep_ != keep_uploads::always) {
    for (std::size_t i = 0; i <= files_uploaded_ && i < files_.size(); ++i)
      out.push_back(job_end_request(id_of_file(i), files_[i].file_upload.node()));
  } else if (const auto on = files_.front().file_upload.node(); on && stage_ == stage::upload) {
    out.push_back(job_->cancel_upload_request(on));
  }
  return out;
}

std::string vm_from_files::last_note(const std::vector<std::string>& /*found*/) const { return {}; }

upload& vm_from_files::add_file(upload file, std::string name) {
  files_.push_back({std::move(file), std::move(name)});
  return files_.back().file_upload;
}

request_context vm_from_files::context(task_clock now) const {
  return {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_};
}

task::step vm_from_files::check(pb::VmCheck wanted, task_clock now) {
  stage_ = stage::check;
  pb::Command c;
  wanted.set_node(connected_.value());
  *c.mutable_vm_check() = std::move(wanted);
  return send_one(build::propose(frame_kind::command, c, context(now)));
}

task::step vm_from_files::transfer(std::string subject) {
  stage_ = stage::image;
  job_.emplace(std::move(subject), timeout_ms_);
  import_ = image_to_add();
  import_.set_pool(pool_);
  if (!disk_pools_.empty()) return begin_upload();
  pb::Query q;
  q.set_image_show(import_.name());
  return send_one(build::make_request(frame_kind::query, q, context()));
}

task::step vm_from_files::on_image(command_result got, task_clock now) {
  const auto is_stored = [](const pb::ImageFile& file) { return !file.nodes().empty(); };
  if (got.ok() && std::ranges::all_of(got.answer->images().items(0).files(), is_stored))
    return create_vm(got, now);
  if (!got.ok() && got.failure.code != errc::not_found) return finish_with(std::move(got));
  return begin_upload();
}

/// A backup has one file for each disk. All disks of an import go into one pool.
const std::string& vm_from_files::pool_of_file(std::size_t i) const {
  return i < disk_pools_.size() ? disk_pools_[i] : pool_;
}

task::step vm_from_files::begin_upload() {
  stage_ = stage::upload;
  auto purpose = job_->purpose_of(import_);
  for (std::size_t i = 0; i < files_.size(); ++i)
    if (pool_of_file(i) == pool_)
      purpose.set_takes(purpose.takes() + files_[i].file_upload.allocated_bytes());
  return files_.front().file_upload.start(node_with_pool_, std::move(purpose));
}

task::step vm_from_files::upload_step(task::step s) {
  if (keep_ == keep_uploads::never && s.what == task::step::kind::finish)
    s.send = cleanup_requests();
  return s;
}

/// Starts the next upload, or the import job after the last. All files go to the node that received
/// the first.
task::step vm_from_files::upload_next_or_import() {
  const auto on = files_[files_uploaded_].file_upload.node();
  if (++files_uploaded_ < files_.size()) {
    auto purpose = job_->purpose_of(import_);
    purpose.set_pool(pool_of_file(files_uploaded_));
    return files_[files_uploaded_].file_upload.start(on, std::move(purpose));
  }
  stage_ = stage::job;
  import_ = image_to_add();
  import_.set_pool(pool_);
  if (!disk_pools_.empty()) {
    import_.set_create(vm_to_adopt().SerializeAsString());
    for (std::size_t i = 1; auto& more : *import_.mutable_more()) more.set_pool(pool_of_file(i++));
  }
  pb::JobStart what;
  *what.mutable_image() = import_;
  return job_->start(std::move(what), on);
}

/// Replaces the node's placeholders with file names, longest match first: "FILE:data2", then
/// "FILE:data", then "FILE".
command_result vm_from_files::with_file_names(command_result r) const {
  std::map<std::string, std::string, std::greater<>> names{{"FILE", files_.front().name}};
  for (std::size_t i = 1; i < files_.size(); ++i)
    names["FILE:" + import_.more(static_cast<int>(i - 1)).disk()] = files_[i].name;
  for (const auto& [placeholder, name] : names)
    r = with_local_path(std::move(r), name, placeholder);
  return r;
}

task::step vm_from_files::create_vm(const command_result& image, task_clock now) {
  stage_ = stage::create;
  pb::Command c;
  *c.mutable_vm_create() = vm_to_create(image.answer->images().items(0));
  return send_one(build::propose(frame_kind::planned, c, context(now)));
}

task::step vm_from_files::on_vm_created(command_result got, task_clock now) {
  if (!got.ok())
    return stage_ == stage::show ? finish_with(std::move(got)) : roll_back(std::move(got), now);
  auto end = finish_with(std::move(got));
  end.note = last_note(job_->notes());
  if (const auto text = warning(); !text.empty())
    end.note += (end.note.empty() ? "" : "; ") + end.result->warnings.emplace_back(text);
  return end;
}

task::step vm_from_files::roll_back(command_result why, task_clock now) {
  stage_ = stage::roll_back;
  end_ = std::move(why);
  return send_one(delete_image(now));
}

/// Builds the request that deletes the image. The cluster rejects it if the VM was created after
/// all and uses the image.
request vm_from_files::delete_image(task_clock now) const {
  pb::Command c;
  c.set_image_delete(import_.name());
  return build::propose(frame_kind::command, c, context(now));
}

}  // namespace blixard::cli
