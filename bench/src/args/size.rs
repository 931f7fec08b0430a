//! The options of `--large-cluster`.

/// The size of the cluster.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Size {
    /// With --large-cluster: broker processes.
    #[arg(long, requires = "large_cluster", default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(3..=1_000))]
    pub(crate) brokers: u32,
    /// With --large-cluster: bookie processes.
    #[arg(long, requires = "large_cluster", default_value_t = 30, value_name = "N", value_parser = clap::value_parser!(u32).range(3..=300))]
    pub(crate) bookies: u32,
    /// With --large-cluster: partitions.
    #[arg(long, requires = "large_cluster", default_value_t = 20_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1_000..=100_000))]
    pub(crate) partitions: u32,
    /// With --large-cluster: ledgers in the generated metadata.
    #[arg(long, requires = "large_cluster", default_value_t = 600_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1_000..=5_000_000))]
    pub(crate) ledgers: u32,
}
