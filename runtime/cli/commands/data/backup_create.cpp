#include "runtime/cli/commands/data/backup_create.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "messages/domain/firewall_rules.hpp"
#include "messages/domain/provenance.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

/// At a lower rate, the node would take the pauses for a client that has gone.
tl::expected<std::uint64_t, error> download_rate_of(const invocation& i) {
  const auto text = i.value("--limit-download").value_or("none");
  const auto rate = parse_rate(text == "none" ? "0" : text);
  if (!rate) return build::at_flag("--limit-download", rate.error());
  if (*rate == 0 || *rate >= 10 * limits::KiB) return rate;
  return build::refuse_value("--limit-download", build::quoted(text) + " is less than 10K",
                             "such as 10M");
}

backup_download::backup_download(const procedure_plan& plan)
    : inv_(plan.inv),
      timeout_ms_(plan.timeout_ms),
      job_("backup of " + plan.inv.args[0], timeout_ms_),
      rate_(download_rate_of(inv_).value_or(0)) {}

task::step backup_download::start(task_clock now) {
  manifest_.taken_ms = now.wall_ms;
  request_context c;
  c.timeout_ms = timeout_ms_;
  return send_one(inv_.spec->build(inv_, c));
}

task::step backup_download::on_reply(const reply& r, task_clock now, std::size_t which) {
  if (stage_ == stage::vm) return on_vm(result_of(r));
  if (stage_ == stage::cluster) return on_cluster(result_of(r), now);
  if (stage_ == stage::rules) return on_rules(r, now);
  if (stage_ == stage::copy) {
    --chunks_in_flight_;
    auto got = result_of(r);
    // Time that has passed unused is credited for at most a second.
    if (rate_ != 0 && got.ok())
      paid_until_us_ =
          std::max(paid_until_us_, (std::max<std::uint64_t>(now.mono_ms, 1000) - 1000) * 1000) +
          got.answer->piece().data().size() * 1'000'000 / rate_;
    return paced(on_chunk(which, std::move(got)), now);
  }
  if (stage_ == stage::snapshot) {
    if (auto next = job_.on_reply(r)) return std::move(*next);
    end_ = job_.end();
    if (!end_.ok()) return finish_with(std::move(end_));
    image_ = end_.answer->images().items(0);
    manifest_.frozen = image_.source().frozen();
    manifest_.stopped = image_.source().stopped();
    manifest_.provenance = image_.source().provenance();
    snapshot_node_ = end_.node;
    stage_ = stage::copy;
    paid_until_us_ = now.mono_ms * 1000;
    auto first = paced(begin_copy(which + 1), now);
    if (is_suspect(image_.source()))
      first.note = end_.warnings.emplace_back(suspect_warning("this backup", manifest_.provenance));
    return first;
  }
  if (--pending_releases_ > 0) return {.what = task::step::kind::send};
  if (!end_.ok()) return finish_with(std::move(end_));
  stage_ = stage::conclude;
  return conclude();
}

task::step backup_download::on_timer(task_clock now) {
  if (stage_ == stage::conclude) return conclude();
  if (stage_ == stage::snapshot) return job_.on_timer();
  return paced(held_.empty() ? continue_copy() : task::step{.what = task::step::kind::send}, now);
}

task::step backup_download::paced(task::step next, task_clock now) {
  if (stage_ != stage::copy || next.what != task::step::kind::send) return next;
  std::ranges::move(std::exchange(next.send, {}), std::back_inserter(held_));
  if (const auto due_ms = paid_until_us_ / 1000; due_ms <= now.mono_ms) {
    next.send = std::exchange(held_, {});
    chunks_in_flight_ += next.send.size();
  } else if (chunks_in_flight_ == 0) {
    next.what = task::step::kind::wait;
    next.wait_ms = static_cast<std::uint32_t>(due_ms - now.mono_ms);
  }
  return next;
}

std::vector<request> backup_download::cleanup_requests() {
  if (stage_ == stage::snapshot) return job_.cleanup_requests();
  return stage_ == stage::copy || stage_ == stage::release ? release_requests()
                                                           : std::vector<request>{};
}

task::step backup_download::on_vm(command_result got) {
  if (!got.ok()) return finish_with(std::move(got));
  vm_ = got.answer->vm();
  archive::record_vm(vm_, manifest_);
  stage_ = stage::cluster;
  return send_one(build::local_status(timeout_ms_));
}

task::step backup_download::on_cluster(const command_result& got, task_clock now) {
  if (!got.ok()) return finish_with(got);
  manifest_.cluster = got.answer->status().cluster_id();
  stage_ = stage::rules;
  return rules_.ask(now, timeout_ms_);
}

task::step backup_download::on_rules(const reply& r, task_clock now) {
  const bool is_last = rules_.take(r);
  if (!rules_.page().ok()) return finish_with(rules_.page());
  for (const auto& rule : rules_.page().answer->rules().items())
    if (is_rule_of(rule, vm_)) manifest_.rules.push_back(rule);
  if (!is_last) return rules_.ask(now, timeout_ms_);
  stage_ = stage::snapshot;
  pb::JobStart what;
  auto& snapshot_request =
      *what.mutable_snapshot();  // An unnamed snapshot is private to this backup.
  snapshot_request.set_tenant(build::tenant_of(inv_));
  snapshot_request.set_vm(inv_.args[0]);
  snapshot_request.set_freeze_seconds(freeze_seconds_of(inv_).value_or(0));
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
