#include "runtime/api/transfers.hpp"

#include <optional>
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/api/http_file.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/data/upload.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::api {
namespace {

constexpr std::uint32_t chunk_timeout_ms = 10'000;
constexpr std::uint64_t chunk_retry_ms = 1'000;
constexpr int chunk_tries_max = 30;

/// An exchange with at most one outstanding request to the node.
class transfer : public exchange {
 public:
  transfer(client::port& node, client_end& client) : node_(node), client_(client) {}
  ~transfer() override {
    if (pending_) node_.cancel(*pending_);
  }

 protected:
  [[nodiscard]] bool has_pending_request() const noexcept { return pending_.has_value(); }
  [[nodiscard]] client_end& http_client() const noexcept { return client_; }
  void send_request(const client::request& r) {
    pending_ = node_.submit(r, [this](const client::reply& answer) {
      pending_.reset();
      handle_reply(answer);
    });
  }
  void query_leader(const pb::Query& q) {
    send_request(cli::build::make_request(frame_kind::query, q, {}));
  }
  /// Sends a request without waiting for its answer.
  void notify(const client::request& r) { node_.cancel(node_.submit(r, {})); }

 private:
  virtual void handle_reply(const client::reply& answer) = 0;

  client::port& node_;
  client_end& client_;
  std::optional<client::call_id> pending_;
};

class image_upload final : public transfer {
 public:
  image_upload(upload_plan plan, client::port& node, client_end& client)
      : transfer(node, client),
        plan_(std::move(plan)),
        job_("image " + plan_.parsed.command.args[0], chunk_timeout_ms) {}

  /// Discards a partial upload. An import that has already become a task continues.
  ~image_upload() override {
    if (stage_ == stage::upload) {
      notify(cli::job_end_request(image_.upload(), {}));
      notify(job_.cancel_upload_request({}));
    }
    if (stage_ == stage::job && job_.background_hint().empty())
      for (const auto& r : job_.cleanup_requests()) notify(r);
  }

  void turn() override {
    if (stage_ == stage::nothing) return begin();
    if (has_pending_request() || http_client().now().mono_ms < next_request_ms_) return;
    if (stage_ == stage::job) return proceed(job_.on_timer());
    if (stage_ == stage::upload) send_chunk();
  }

 private:
  enum class stage : std::uint8_t { nothing, level, name, upload, job, ended };

  void begin() {
    auto image = cli::image_to_add(plan_.parsed.command);
    if (!image) return end(cli::result_of(image.error()));
    image_ = std::move(*image);
    image_.set_upload(random_bits());
    if (image_.tenant().empty()) return check_name_is_free();
    stage_ = stage::level;  // an older member would ignore the tenant and share the image
    send_request(cli::build::local_status(chunk_timeout_ms));
  }

  void check_name_is_free() {
    stage_ = stage::name;
    pb::Query q;
    q.set_image_show(image_.name());
    query_leader(q);
  }

  void handle_reply(const client::reply& answer) override {
    if (stage_ == stage::job) {
      const auto next = job_.on_reply(answer);
      if (next) return proceed(*next);
      stage_ = stage::ended;
      auto job_result = job_.end();  // the commands in its hint keep the placeholder FILE
      job_result.failure.message =
          cli::with_local_path(job_result, std::string{body_placeholder}).failure.message;
      return end(job_result);
    }
    const auto got = cli::result_of(answer);
    if (stage_ == stage::upload) return on_chunk_reply(got);
    if (stage_ == stage::name) return on_name_reply(got);
    if (!got.ok()) return end(got);
    if (got.answer->status().level() < permissions_level)
      return end(cli::result_of(cli::feature_level_error()));
    check_name_is_free();
  }

  /// The first chunk has no data, so that the node can refuse the upload before any is sent.
  void on_name_reply(const cli::command_result& got) {
    if (got.ok())
      return end(cli::result_of(
          make_error(errc::already_exists, "image '" + image_.name() + "' already exists",
                     "choose another name, or run `image delete " + image_.name() + "` first")));
    if (got.failure.code != errc::not_found) return end(got);
    stage_ = stage::upload;
    chunk_.set_id(image_.upload());
    chunk_.set_total(plan_.bytes);
    chunk_.set_takes(plan_.bytes);
    *chunk_.mutable_purpose() = job_.purpose_of(image_);
    send_chunk();
  }

  void send_chunk() {
    if (chunk_.total() == 0 && chunk_.data().empty()) {
      auto& bytes = http_client().received();
      if (bytes.empty()) return wait_for_bytes();
      chunk_.set_data(bytes.substr(0, plan_.bytes - chunk_.offset()));
      bytes.erase(0, chunk_.data().size());
    }
    pb::Query q;
    *q.mutable_upload() = chunk_;
    send_request(cli::node_query(q, {}, chunk_timeout_ms));
  }

  void wait_for_bytes() {
    if (http_client().now().mono_ms < deadline_ms_) return http_client().wake_at(deadline_ms_);
    http_client().answer(body_timeout_response("no image was added"));
  }

  void on_chunk_reply(const cli::command_result& got) {
    if (cli::is_transient_failure(got) && ++tries_ <= chunk_tries_max) return pause(chunk_retry_ms);
    if (!got.ok()) return end(got);
    const auto done = chunk_.offset() + chunk_.data().size();
    if (got.answer->job().done_bytes() != done)
      return end(cli::result_of(
          make_error(errc::unavailable, "the node lost part of the upload", "try again")));
    if (std::exchange(plan_.waits_to_continue, false))
      http_client().write("HTTP/1.1 100 Continue\r\n\r\n");
    tries_ = 0;
    deadline_ms_ = http_client().now().mono_ms + http_file::silence_max_ms;
    chunk_.clear_total();
    chunk_.clear_takes();
    chunk_.clear_data();
    chunk_.set_offset(done);
    if (done < plan_.bytes) return;
    stage_ = stage::job;
    pb::JobStart what;
    *what.mutable_image() = image_;
    what.set_lasts(true);
    proceed(job_.start(std::move(what), got.node));
  }

  void proceed(const cli::task::step& s) {
    s.send.empty() ? pause(s.wait_ms) : send_request(s.send.front());
  }

  void pause(std::uint64_t ms) {
    next_request_ms_ = http_client().now().mono_ms + ms;
    http_client().wake_at(next_request_ms_);
  }

  void end(const cli::command_result& r) {
    http_client().answer(answer_to(*plan_.matched_route, plan_.parsed, r));
  }

  upload_plan plan_;
  cli::node_job job_;
  pb::ImageImport image_;
  pb::Upload chunk_;  // the chunk in flight, or the next one without its data
  stage stage_ = stage::nothing;
  int tries_ = 0;
  std::uint64_t next_request_ms_ = 0;
  std::uint64_t deadline_ms_ = 0;
};

class backup_download final : public transfer {
 public:
  using transfer::transfer;

  void turn() override {
    if (has_pending_request() || !file_.has_capacity()) return;
    pb::Query q;
    q.mutable_backup()->set_id(id_);
    bytes_ == 0 ? query_leader(q)
                : send_request(cli::node_query(q, source_node_, chunk_timeout_ms));
  }

 private:
  void handle_reply(const client::reply& answer) override {
    auto got = cli::result_of(answer);
    if (got.ok() &&
        (got.answer->backup().offset() != bytes_ || got.answer->backup().data().empty()))
      got.failure = make_error(errc::unsupported, "a chunk of the backup is missing");
    if (!got.ok())
      return bytes_ == 0 ? http_client().answer(failure(got.failure)) : file_.close(false);
    if (bytes_ == 0) file_.open("cluster.backup", std::nullopt);
    const auto& chunk = got.answer->backup();
    file_.write(chunk.data());
    bytes_ += chunk.data().size();
    id_ = chunk.id();
    source_node_ = got.node;
    if (chunk.last()) file_.close(true);
  }

  http_file file_{http_client()};
  std::uint64_t id_ = 0;  // pb::Backup.id
  std::uint64_t bytes_ = 0;
  node_id source_node_;
};

}  // namespace

std::unique_ptr<exchange> make_image_upload(upload_plan plan, client::port& node,
                                            client_end& client) {
  return std::make_unique<image_upload>(std::move(plan), node, client);
}

std::unique_ptr<exchange> make_backup_download(client::port& node, client_end& client) {
  return std::make_unique<backup_download>(node, client);
}

}  // namespace blixard::api
