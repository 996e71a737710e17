#include "runtime/api/transfers.hpp"

#include <optional>
#include <string>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/api/http_file.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/cli/commands/cluster/access.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/data/upload.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::api {
namespace {

constexpr std::uint32_t chunk_timeout_ms = 10'000;
constexpr std::uint64_t chunk_again_ms = 1'000;
constexpr int chunk_tries_max = 30;

/// An exchange with at most one outstanding request to the node.
class transfer : public exchange {
 public:
  transfer(client::port& node, client_end& client) : node_(node), client_(client) {}
  ~transfer() override {
    if (asking_) node_.cancel(*asking_);
  }

 protected:
  [[nodiscard]] bool is_asking() const noexcept { return asking_.has_value(); }
  [[nodiscard]] client_end& other_end() const noexcept { return client_; }
  void ask(const client::request& r) {
    asking_ = node_.submit(r, [this](const client::reply& answer) {
      asking_.reset();
      take(answer);
    });
  }
  void ask_cluster(const pb::Query& q) { ask(cli::build::make_request(frame_kind::query, q, {})); }
  /// Sends a request without waiting for its answer.
  void notify(const client::request& r) { node_.cancel(node_.submit(r, {})); }

 private:
  virtual void take(const client::reply& answer) = 0;

  client::port& node_;
  client_end& client_;
  std::optional<client::call_id> asking_;
};

class image_upload final : public transfer {
 public:
  image_upload(upload_plan plan, client::port& node, client_end& client)
      : transfer(node, client),
        plan_(std::move(plan)),
        job_("image " + plan_.wanted.command.args[0], chunk_timeout_ms) {}

  /// Discards a partial upload. An import that has already become a task continues.
  ~image_upload() override {
    if (doing_ == work::upload) {
      notify(cli::end_on_node(image_.upload(), {}));
      notify(job_.end_before_start({}));
    }
    if (doing_ == work::job && job_.what_goes_on().empty())
      for (const auto& r : job_.last_words()) notify(r);
  }

  void turn() override {
    if (doing_ == work::nothing) return begin();
    if (is_asking() || other_end().now().mono_ms < ask_at_ms_) return;
    if (doing_ == work::job) return go_on(job_.on_timer());
    if (doing_ == work::upload) send_chunk();
  }

 private:
  enum class work : std::uint8_t { nothing, level, name, upload, job, ended };

  void begin() {
    auto image = cli::image_to_add(plan_.wanted.command);
    if (!image) return end(cli::result_of(image.error()));
    image_ = std::move(*image);
    image_.set_upload(random_bits());
    if (image_.tenant().empty()) return ask_name();
    doing_ = work::level;  // an older member would ignore the tenant and share the image
    ask(cli::build::local_status(chunk_timeout_ms));
  }

  void ask_name() {
    doing_ = work::name;
    pb::Query q;
    q.set_image_show(image_.name());
    ask_cluster(q);
  }

  void take(const client::reply& answer) override {
    if (doing_ == work::job) {
      const auto next = job_.on_reply(answer);
      if (next) return go_on(*next);
      doing_ = work::ended;
      auto made = job_.end();  // the commands in its hint keep the placeholder FILE
      made.failure.message = cli::in_words_of(made, std::string{the_body}).failure.message;
      return end(made);
    }
    const auto got = cli::result_of(answer);
    if (doing_ == work::upload) return take_chunk(got);
    if (doing_ == work::name) return take_name(got);
    if (!got.ok()) return end(got);
    if (got.answer->status().level() < cli::permissions_level)
      return end(cli::result_of(cli::members_are_older()));
    ask_name();
  }

  /// The first chunk has no data, so that the node can refuse the upload before any is sent.
  void take_name(const cli::command_result& got) {
    if (got.ok())
      return end(cli::result_of(
          make_error(errc::already_exists, "image '" + image_.name() + "' already exists",
                     "choose another name, or run `image delete " + image_.name() + "` first")));
    if (got.failure.code != errc::not_found) return end(got);
    doing_ = work::upload;
    chunk_.set_id(image_.upload());
    chunk_.set_total(plan_.bytes);
    chunk_.set_takes(plan_.bytes);
    *chunk_.mutable_purpose() = job_.purpose_of(image_);
    send_chunk();
  }

  void send_chunk() {
    if (chunk_.total() == 0 && chunk_.data().empty()) {
      auto& bytes = other_end().received();
      if (bytes.empty()) return wait_for_bytes();
      chunk_.set_data(bytes.substr(0, plan_.bytes - chunk_.offset()));
      bytes.erase(0, chunk_.data().size());
    }
    pb::Query q;
    *q.mutable_upload() = chunk_;
    ask(cli::ask_node(q, {}, chunk_timeout_ms));
  }

  void wait_for_bytes() {
    if (other_end().now().mono_ms < gives_up_ms_) return other_end().wake_at(gives_up_ms_);
    other_end().answer(body_is_late("no image was added"));
  }

  void take_chunk(const cli::command_result& got) {
    if (cli::is_passing(got) && ++tries_ <= chunk_tries_max) return pause(chunk_again_ms);
    if (!got.ok()) return end(got);
    const auto done = chunk_.offset() + chunk_.data().size();
    if (got.answer->job().done_bytes() != done)
      return end(cli::result_of(
          make_error(errc::unavailable, "the node lost part of the upload", "try again")));
    if (std::exchange(plan_.waits_to_continue, false))
      other_end().write("HTTP/1.1 100 Continue\r\n\r\n");
    tries_ = 0;
    gives_up_ms_ = other_end().now().mono_ms + http_file::silence_max_ms;
    chunk_.clear_total();
    chunk_.clear_takes();
    chunk_.clear_data();
    chunk_.set_offset(done);
    if (done < plan_.bytes) return;
    doing_ = work::job;
    pb::JobStart what;
    *what.mutable_image() = image_;
    what.set_lasts(true);
    go_on(job_.start(std::move(what), got.node));
  }

  void go_on(const cli::task::step& s) { s.send.empty() ? pause(s.wait_ms) : ask(s.send.front()); }

  void pause(std::uint64_t ms) {
    ask_at_ms_ = other_end().now().mono_ms + ms;
    other_end().wake_at(ask_at_ms_);
  }

  void end(const cli::command_result& r) {
    other_end().answer(answer_to(*plan_.by, plan_.wanted, r));
  }

  upload_plan plan_;
  cli::node_job job_;
  pb::ImageImport image_;
  pb::Upload chunk_;  // the chunk in flight, or the next one without its data
  work doing_ = work::nothing;
  int tries_ = 0;
  std::uint64_t ask_at_ms_ = 0;
  std::uint64_t gives_up_ms_ = 0;
};

class backup_download final : public transfer {
 public:
  using transfer::transfer;

  void turn() override {
    if (is_asking() || !file_.has_room()) return;
    pb::Query q;
    q.mutable_backup()->set_id(id_);
    bytes_ == 0 ? ask_cluster(q) : ask(cli::ask_node(q, from_, chunk_timeout_ms));
  }

 private:
  void take(const client::reply& answer) override {
    auto got = cli::result_of(answer);
    if (got.ok() &&
        (got.answer->backup().offset() != bytes_ || got.answer->backup().data().empty()))
      got.failure = make_error(errc::unsupported, "a chunk of the backup is missing");
    if (!got.ok())
      return bytes_ == 0 ? other_end().answer(failure(got.failure)) : file_.close(false);
    if (bytes_ == 0) file_.open("cluster.backup", std::nullopt);
    const auto& piece = got.answer->backup();
    file_.write(piece.data());
    bytes_ += piece.data().size();
    id_ = piece.id();
    from_ = got.node;
    if (piece.last()) file_.close(true);
  }

  http_file file_{other_end()};
  std::uint64_t id_ = 0;  // pb::Backup.id
  std::uint64_t bytes_ = 0;
  node_id from_;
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
