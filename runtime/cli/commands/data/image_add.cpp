// The procedure for `image add`. It uploads a local file to a node and runs the import job there.
// For a URL or --on-node there is no upload, because the node fetches the file itself.
#include <algorithm>

#include "messages/domain/image_holders.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/data/upload.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/file_stream.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

class image_add final : public procedure {
 public:
  explicit image_add(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        job_("image " + plan.inv.args[0], timeout_ms_) {}

  task::step start(task_clock now) override {
    // The name is checked first, so that a conflict is reported before a large upload.
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = timeout_ms_;
    const auto checked = inv_.spec->build(inv_, c);
    if (!checked) return finish_with(checked.error());
    const auto wanted = image_to_add(inv_);
    if (!wanted) return finish_with(wanted.error());
    import_ = *wanted;
    if (inv_.args.size() > 1 && import_.url().empty()) {
      file_.emplace("image " + inv_.args[0], inv_.stream != nullptr ? "FILE" : inv_.args[1],
                    timeout_ms_);
      if (auto* body = inv_.stream)
        file_->open(
            [body](std::size_t bytes) {
              return body->take(std::clamp<std::uint64_t>(body->arrived(), 1, bytes));
            },
            body->unread());
      else if (auto opened = file_->open(); !opened)
        return finish_with(opened.error());
      import_.set_upload(file_->id());
    }
    return check_name();
  }

  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t /*which*/) override {
    switch (stage_) {
      case stage::name:
        return on_name(result_of(r));
      case stage::permissions:
        return on_permissions(result_of(r));
      case stage::quota:
        return on_quota(result_of(r));
      case stage::upload:
        if (auto next = file_->on_reply(r)) return std::move(*next);
        return file_->end().ok() ? begin_job(file_->node()) : finish_with(file_->end());
      case stage::job:
        break;
    }
    if (auto next = job_.on_reply(r)) return std::move(*next);
    auto end = file_ ? with_local_path(job_.end(), inv_.args[1]) : job_.end();
    if (inv_.stream != nullptr)
      end.failure.hint = job_.end().failure.hint;  // its commands need a FILE
    return finish_with(std::move(end));
  }

  task::step on_timer(task_clock /*now*/) override {
    return stage_ == stage::job ? job_.on_timer() : file_->on_timer();
  }

  std::vector<request> cleanup_requests() override {
    if (stage_ != stage::upload) return job_.cleanup_requests();
    std::vector<request> out{job_.cancel_upload_request(file_->node())};
    // Only the upload of a local file can be resumed.
    if (inv_.stream != nullptr) out.push_back(job_end_request(file_->id(), file_->node()));
    return out;
  }
  [[nodiscard]] std::uint64_t background_task() const override { return job_.task_id(); }
  [[nodiscard]] std::string background_hint() const override { return job_.background_hint(); }

 private:
  enum class stage : std::uint8_t { name, permissions, quota, upload, job };

  task::step check_name() {
    stage_ = stage::name;
    request_context c;
    c.timeout_ms = timeout_ms_;
    pb::Query q;
    q.set_image_show(inv_.args[0]);
    q.set_tenant(import_.tenant());
    return send_one(build::make_request(frame_kind::query, q, c));
  }

  task::step on_name(command_result got) {
    const bool is_in_several_tenants = got.failure.code == errc::invalid_argument;
    if (is_in_several_tenants ||
        (got.ok() && std::ranges::none_of(got.answer->images().items(), is_lost)))
      return finish_with(result_of(
          make_error(errc::already_exists, "image '" + inv_.args[0] + "' already exists",
                     "choose another name, or run `image delete " + inv_.args[0] + "` first",
                     {.names = {inv_.args[0]}})));
    if (!got.ok() && got.failure.code != errc::not_found) return finish_with(std::move(got));
    if (!file_) return begin_job({});
    stage_ = stage::permissions;
    request_context c;
    c.timeout_ms = timeout_ms_;
    pb::Query q;
    q.mutable_whoami();
    return send_one(build::make_request(frame_kind::query, q, c));
  }

  /// Skips the upload if the caller lacks the required role, so that the node rejects the job
  /// immediately.
  task::step on_permissions(const command_result& got) {
    if (!got.ok()) return finish_with(got);
    const auto is_enough = [&](const pb::Access::Grant& has) {
      return has.role() >= pb::ROLE_OPERATOR &&
             (has.tenant() == "*" || has.tenant() == import_.tenant());
    };
    if (std::ranges::none_of(got.answer->caller().grants(), is_enough)) return begin_job({});
    if (import_.tenant().empty()) return on_quota({});
    stage_ = stage::quota;
    pb::Query q;
    q.set_quota_show(import_.tenant());
    return send_one(build::make_request(frame_kind::query, q, {.timeout_ms = timeout_ms_}));
  }

  /// The cluster checks the quota again when it adds the image.
  task::step on_quota(const command_result& got) {
    if (is_transient_failure(got)) return finish_with(got);
    for (const auto& quota :
         (got.answer ? *got.answer : pb::Answer::default_instance()).quotas().items())
      if (const auto used = quota.used().takes().disk_bytes();
          quota.has_disk_bytes() && used + file_->allocated_bytes() > quota.disk_bytes())
        return finish_with(make_error(
            errc::quota_exceeded,
            "the image has " + format_size(file_->allocated_bytes()) + ", and tenant '" +
                import_.tenant() + "' already uses " + format_size(used) +
                " of its disk quota of " + format_size(quota.disk_bytes()),
            "see `quota show " + import_.tenant() + "`, `image list` and `snapshot list`"));
    stage_ = stage::upload;
    return file_->start({}, job_.purpose_of(import_));
  }

  task::step begin_job(node_id on) {
    stage_ = stage::job;
    pb::JobStart what;
    *what.mutable_image() = import_;
    what.set_lasts(true);
    return job_.start(std::move(what), on);
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  stage stage_ = stage::name;
  pb::ImageImport import_;
  std::optional<upload> file_;  // unset for a URL or --on-node
  node_job job_;
};

}  // namespace

std::unique_ptr<procedure> make_image_add(const procedure_plan& plan) {
  return within_time_limit(plan, std::make_unique<image_add>(plan));
}

}  // namespace blixard::cli
