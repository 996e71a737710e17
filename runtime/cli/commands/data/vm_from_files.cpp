#include "runtime/cli/commands/data/vm_from_files.hpp"

#include <functional>
#include <map>

#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

task::step vm_from_files::on_reply(const reply& r, task_clock now, std::size_t /*which*/) {
  switch (doing_) {
    case work::first:
      return on_first_answer(result_of(r), now);
    case work::check:
      return on_check(result_of(r));
    case work::image:
      return take_image(result_of(r), now);
    case work::upload: {
      auto& file = files_[sent_].sent;
      if (auto next = file.on_reply(r)) return of_upload(std::move(*next));
      return file.end().ok() ? send_next() : of_upload(finish_with(file.end()));
    }
    case work::job:
      if (auto next = job_->on_reply(r)) return std::move(*next);
      if (!job_->end().ok()) return finish_with(with_names_of_files(job_->end()));
      return make_vm(job_->end(), now);
    case work::create:
      return take_vm(result_of(r), now);
    case work::take_back:
      break;
  }
  return finish_with(std::move(end_));
}

task::step vm_from_files::on_timer(task_clock now) {
  if (doing_ == work::first) return start(now);
  return doing_ == work::job ? job_->on_timer() : of_upload(files_[sent_].sent.on_timer());
}

std::vector<request> vm_from_files::last_words() {
  if (doing_ == work::create || doing_ == work::take_back) return {delete_image({})};
  if (doing_ != work::upload && doing_ != work::job) return {};
  auto out = job_->last_words();
  if (stay_ != uploads_stay::always) {
    for (std::size_t i = 0; i <= sent_ && i < files_.size(); ++i)
      out.push_back(end_on_node(id_of_file(i), files_[i].sent.node()));
  } else if (const auto on = files_.front().sent.node(); on && doing_ == work::upload) {
    out.push_back(job_->end_before_start(on));
  }
  return out;
}

std::string vm_from_files::last_note(const std::vector<std::string>& /*found*/) const { return {}; }

upload& vm_from_files::add_file(upload file, std::string name) {
  files_.push_back({std::move(file), std::move(name)});
  return files_.back().sent;
}

request_context vm_from_files::context(task_clock now) const {
  return {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_};
}

task::step vm_from_files::check(pb::VmCheck wanted, task_clock now) {
  doing_ = work::check;
  pb::Command c;
  *c.mutable_vm_check() = std::move(wanted);
  return send_one(build::propose(frame_kind::command, c, context(now)));
}

task::step vm_from_files::transfer(std::string subject) {
  doing_ = work::image;
  job_.emplace(std::move(subject), timeout_ms_);
  wanted_ = image_to_add();
  pb::Query q;
  q.set_image_show(wanted_.name());
  return send_one(build::make_request(frame_kind::query, q, context()));
}

task::step vm_from_files::take_image(command_result got, task_clock now) {
  if (got.ok()) return make_vm(got, now);
  if (got.failure.code != errc::not_found) return finish_with(std::move(got));
  doing_ = work::upload;
  return files_.front().sent.start({}, job_->purpose_of(wanted_));
}

task::step vm_from_files::of_upload(task::step s) {
  if (stay_ == uploads_stay::never && s.what == task::step::kind::finish) s.send = last_words();
  return s;
}

/// Starts the next upload, or the import job after the last. All files go to the node that received
/// the first.
task::step vm_from_files::send_next() {
  const auto on = files_[sent_].sent.node();
  if (++sent_ < files_.size()) return files_[sent_].sent.start(on, job_->purpose_of(wanted_));
  doing_ = work::job;
  wanted_ = image_to_add();
  pb::JobStart what;
  *what.mutable_image() = wanted_;
  return job_->start(std::move(what), on);
}

/// Replaces the node's placeholders with file names, longest match first: "FILE:data2", then
/// "FILE:data", then "FILE".
command_result vm_from_files::with_names_of_files(command_result r) const {
  std::map<std::string, std::string, std::greater<>> names{{"FILE", files_.front().name}};
  for (std::size_t i = 1; i < files_.size(); ++i)
    names["FILE:" + wanted_.more(static_cast<int>(i - 1)).disk()] = files_[i].name;
  for (const auto& [word, name] : names) r = in_words_of(std::move(r), name, word);
  return r;
}

task::step vm_from_files::make_vm(const command_result& image, task_clock now) {
  auto vm = vm_to_create(image.answer->images().items(0), image.node);
  if (!vm) return take_back(result_of(vm.error()), now);
  doing_ = work::create;
  pb::Command c;
  *c.mutable_vm_create() = std::move(*vm);
  return send_one(build::propose(frame_kind::planned, c, context(now)));
}

task::step vm_from_files::take_vm(command_result got, task_clock now) {
  if (!got.ok()) return take_back(std::move(got), now);
  auto end = finish_with(std::move(got));
  end.note = last_note(job_->notes());
  return end;
}

task::step vm_from_files::take_back(command_result why, task_clock now) {
  doing_ = work::take_back;
  end_ = std::move(why);
  return send_one(delete_image(now));
}

/// Builds the request that deletes the image. The cluster rejects it if the VM was created after
/// all and uses the image.
request vm_from_files::delete_image(task_clock now) const {
  pb::Command c;
  c.set_image_delete(wanted_.name());
  return build::propose(frame_kind::command, c, context(now));
}

}  // namespace blixard::cli
