namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>The tests that share a <see cref="SingleServerBank"/>.</summary>
[CollectionDefinition(nameof(SingleServerCollection))]
public sealed class SingleServerCollection : ICollectionFixture<SingleServerBank>;
