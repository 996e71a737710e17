// Formats text for terminals: escaping, shortening, and tables with aligned columns. Tables have
// right-aligned numbers, no borders and no trailing spaces.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace blixard {

/// Returns the width in terminal columns, counted as UTF-8 code points. Wide characters count as
/// one column, which is sufficient because names are ASCII.
[[nodiscard]] std::size_t display_width(std::string_view text) noexcept;
/// Escapes control characters and invalid UTF-8 (newline as \n, tab as \t, others as \xNN), so that
/// a value cannot move the cursor or break the alignment.
[[nodiscard]] std::string printable(std::string_view text);

/// Like printable(), but keeps newlines and tabs. Use it for multi-line output such as a guest's
/// console log or a stored value, which must not be able to control the user's terminal.
[[nodiscard]] std::string for_terminal(std::string_view text);

/// Shortens `text` to `width` columns (at least 8) by removing its middle. Messages typically start
/// with the cause and end with what happens next, so both ends are kept.
[[nodiscard]] std::string abridged(const std::string& text, std::size_t width);

/// Returns the longest prefix of `text` that fits in `width` columns, without splitting a
/// character.
[[nodiscard]] std::string first_columns(const std::string& text, std::size_t width);

/// Returns the printable start of `text`, short enough for an error message.
[[nodiscard]] std::string excerpt(std::string_view text);

/// Returns `text` if it fits on a screen of the given size, leaving the last row free. Otherwise
/// returns the first lines, followed by a line with the number of omitted lines. `columns` must not
/// be 0.
[[nodiscard]] std::string first_rows(const std::string& text, std::size_t rows,
                                     std::size_t columns);

/// Arranges `words` in as many columns as fit in `width`, filling each column first, as `ls` does.
[[nodiscard]] std::string in_columns(const std::vector<std::string>& words, std::size_t width);

class text_table {
 public:
  /// A title that starts with '>' marks a right-aligned column, for numbers.
  explicit text_table(std::vector<std::string> titles);
  /// Adds a row; missing cells are empty. Precondition: there are no more cells than titles.
  void add(std::vector<std::string> cells);
  [[nodiscard]] std::string str() const;
  [[nodiscard]] bool empty() const noexcept { return rows_.empty(); }

 private:
  std::vector<std::string> titles_;
  std::vector<bool> right_;
  std::vector<std::vector<std::string>> rows_;
};

/// Formats aligned "name value" lines. Omits rows whose value is empty.
class text_fields {
 public:
  void add(std::string name, std::string value);
  [[nodiscard]] std::string str() const;

 private:
  std::vector<std::pair<std::string, std::string>> rows_;
};

}  // namespace blixard
