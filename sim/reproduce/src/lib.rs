//! Published reports beside simulated figures, the results directory, calibration and injected-bug searches.
