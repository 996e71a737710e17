#include "runtime/cli/core/node_job.hpp"

#include <utility>

#include "messages/domain/freeze_limit.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t job_poll_ms = 200;
constexpr int job_failures_max = 30;
constexpr int snapshot_starts_max = 3;
constexpr std::uint32_t job_end_timeout_ms = 1000;

/// Enforces a time limit on a procedure. After the limit, it waits for all outstanding replies,
/// sends the cleanup requests, and finishes when those are answered too.
class time_limited_procedure final : public procedure {
 public:
  time_limited_procedure(const procedure_plan& plan, std::unique_ptr<procedure> work)
      : command_name_(plan.inv.spec->name()),
        timeout_ms_(plan.timeout_ms),
        work_(std::move(work)) {}

  task::step start(task_clock now) override {
    end_ = {now, timeout_ms_};
    return forward_step(work_->start(now), now);
  }
  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    --in_flight_;
    return is_expired_ ? continue_timeout_cleanup()
                       : forward_step(work_->on_reply(r, now, which), now);
  }
  task::step on_timer(task_clock now) override {
    return is_expired_ ? continue_timeout_cleanup() : forward_step(work_->on_timer(now), now);
  }
  task::step on_confirmation(bool yes_given, task_clock now) override {
    return forward_step(work_->on_confirmation(yes_given, now), now);
  }
  std::vector<request> cleanup_requests() override { return work_->cleanup_requests(); }
  [[nodiscard]] std::uint64_t background_task() const override { return work_->background_task(); }
  [[nodiscard]] std::string background_hint() const override { return work_->background_hint(); }

 private:
  task::step forward_step(task::step s, task_clock now) {
    is_expired_ = s.what != task::step::kind::finish && end_.passed(now);
    if (is_expired_) return continue_timeout_cleanup();
    in_flight_ += s.send.size();
    return s;
  }

  task::step continue_timeout_cleanup() {
    task::step out{.what = task::step::kind::send};
    if (in_flight_ == 0 && !std::exchange(has_sent_cleanup_, true))
      out.send = work_->cleanup_requests();
    in_flight_ += out.send.size();
    if (in_flight_ != 0) return out;
    return finish_with(make_error(errc::timeout,
                                  command_name_ + " did not finish within " +
                                      format_duration_ns(std::uint64_t{timeout_ms_} * 1'000'000),
                                  "use a longer --timeout, or omit it"));
  }

  const std::string command_name_;
  const std::uint32_t timeout_ms_;
  const std::unique_ptr<procedure> work_;
  deadline end_;
  std::size_t in_flight_ = 0;
  bool is_expired_ = false;
  bool has_sent_cleanup_ = false;
};

}  // namespace

std::unique_ptr<procedure> within_time_limit(const procedure_plan& plan,
                                             std::unique_ptr<procedure> work) {
  if (!plan.inv.has(has_time_limit)) return work;
  return std::make_unique<time_limited_procedure>(plan, std::move(work));
}

tl::expected<std::uint32_t, error> freeze_seconds_of(const invocation& i) {
  const auto text = i.value(freeze_flag.name);
  if (!text) return 0;
  const auto seconds = parse_duration_ms(*text).value_or(0) / 1000;
  if (seconds != 0 && seconds <= freeze_limit::max_seconds)
    return static_cast<std::uint32_t>(seconds);
  return build::refuse(
      "--freeze-timeout: " + build::quoted(*text) + " is not a duration from 1s to 1h",
      "such as 30s or 5m");
}

bool is_transient_failure(const command_result& r) {
  const auto code = r.failure.code;
  return code == errc::unavailable || code == errc::connection_lost || code == errc::timeout ||
         code == errc::overloaded;
}

request node_query(const pb::Query& q, node_id on, std::uint32_t timeout_ms) {
  request_context c;
  c.timeout_ms = timeout_ms;
  auto r = build::make_request(frame_kind::local, q, c);
  r.target = on;
  return r;
}

request job_end_request(std::uint64_t id, node_id on) {
  pb::Query q;
  q.set_job_end(id);
  return node_query(q, on, job_end_timeout_ms);
}

std::string progress_text(const std::string& doing, const std::string& subject, std::uint64_t done,
                          std::uint64_t total) {
  if (doing.empty()) return {};
  if (doing == "booting") return subject + ": " + doing;
  std::string out = subject + ": " + doing + ", " + format_size(done);
  if (total != 0)
    out = subject + ": " + doing + ", " + std::to_string(done * 100 / total) + " % of " +
          format_size(total);
  return out;
}

node_job::node_job(std::string subject, std::uint32_t timeout_ms)
    : subject_(std::move(subject)), timeout_ms_(timeout_ms), id_(random_bits()) {}

pb::Upload::Purpose node_job::purpose_of(const pb::ImageImport& image) const {
  pb::Upload::Purpose out;
  out.set_job(id_);
  out.set_name(image.name());
  out.set_tenant(image.tenant());
  out.set_vm(image.vm());
  out.set_foreign(image.has_foreign());
  out.set_pool(image.pool());
  return out;
}

task::step node_job::send_query(const pb::Query& q) const {
  return send_one(node_query(q, node_, timeout_ms_));
}

task::step node_job::start(pb::JobStart what, node_id on) {
  ++starts_;
  if (what.has_snapshot()) snapshot_ = what;
  node_ = on;
  what.set_id(id_);
  pb::Query q;
  *q.mutable_job_start() = std::move(what);
  return send_query(q);
}

task::step node_job::on_timer() {
  pb::Query q;
  q.set_job_show(id_);
  return send_query(q);
}

std::vector<request> node_job::cleanup_requests() const {
  if (starts_ == 0) return {};
  return {job_end_request(id_, node_)};
}

request node_job::cancel_upload_request(node_id on) const { return job_end_request(id_, on); }

std::string node_job::background_hint() const {
  return task_id_ == 0 ? std::string{} : background_task_hint(subject_, task_id_);
}

std::optional<task::step> node_job::on_reply(const reply& r) {
  auto got = result_of(r);
  const bool should_retry = is_transient_failure(got) && ++failures_ <= job_failures_max && node_;
  if (!got.ok() && !should_retry) {
    end_ = std::move(got);
    return std::nullopt;
  }
  task::step wait{.what = task::step::kind::wait, .wait_ms = job_poll_ms};
  if (should_retry) return wait;
  failures_ = 0;
  node_ = got.node;
  const auto& job = got.answer->job();
  if (job.id() != 0) id_ = job.id();  // the node may already be running the same job
  task_id_ = job.task();
  if (!job.ended()) {
    wait.progress = progress_text(job.doing(), subject_, job.done_bytes(), job.total_bytes());
    return wait;
  }
  if (snapshot_ && static_cast<errc>(job.error()) == errc::conflict &&
      starts_ < snapshot_starts_max) {
    id_ = random_bits();
    return start(*snapshot_, {});
  }
  end_ = std::move(got);
  if (job.error() != 0) {
    end_ = result_of(make_error(static_cast<errc>(job.error()), job.message(), job.hint()));
    return std::nullopt;
  }
  notes_.assign(job.notes().begin(), job.notes().end());
  auto answer = std::make_shared<pb::Answer>();
  if (job.has_fetched())
    *answer->mutable_job() = job;
  else
    *answer->mutable_images()->add_items() = job.image();
  end_.answer = std::move(answer);
  return std::nullopt;
}

std::string background_task_hint(const std::string& subject, std::uint64_t id) {
  const auto number = std::to_string(id);
  return subject + " continues: `task show " + number + "` shows its progress, `task cancel " +
         number + "` cancels it";
}

}  // namespace blixard::cli
