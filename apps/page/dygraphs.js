// The entry point from which the build bundles /dygraphs.js. The styles that it needs are in site/css/screens.css.
import Dygraph from 'dygraphs/index.js';

// The library's legend needs inline styles, which the page forbids.
Dygraph.PLUGINS = [Dygraph.Plugins.Axes, Dygraph.Plugins.Grid];

export { Dygraph };
