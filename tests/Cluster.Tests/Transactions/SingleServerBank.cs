using GrainKeeper.Cluster.Tests.Hosting;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>A bank on an ensemble of one server, which several test classes use one after another. Each test uses its own accounts.</summary>
public sealed class SingleServerBank : IAsyncLifetime
{
    internal BankCluster Bank { get; private set; } = null!;

    internal MiniServer Server => Bank.Cluster.Running.Single();

    public async Task InitializeAsync()
    {
        Bank = await BankCluster.OpenAsync(servers: 1);

        // Waits until the server hosts transactions.
        await Bank.AllotAsync();
    }

    public async Task DisposeAsync() => await Bank.DisposeAsync();
}
