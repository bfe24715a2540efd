using System.Text.Json;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.Serialization;

namespace GrainKeeper.Cluster.Tests.Transactions;

[Trait("Tier", "Full")]
public sealed class ParticipantRecordFormatTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(1_000)]
    public void Stored_state_has_the_format_of_a_plain_list_of_ids(int count)
    {
        using var services = new ServiceCollection().AddSerializer().BuildServiceProvider();
        var serializer = services.GetRequiredService<Serializer>();
        List<string> ids = [.. Enumerable.Range(0, count).Select(i => $"{new string('t', 1 + (i % 100))}:7:{i}")];
        var record = new ParticipantRecord<Account> { Finished = ids };
        var plain = new PlainParticipantRecord { Finished = ids };

        Assert.Equal(serializer.SerializeToArray(plain), serializer.SerializeToArray(record));
        Assert.Equal(JsonSerializer.Serialize(plain), JsonSerializer.Serialize(record));
        var read = serializer.Deserialize<ParticipantRecord<Account>>(serializer.SerializeToArray(plain))!;
        Assert.Equal(ids, read.Finished);

        // A reference to a later object is correct only if all fields before it were counted.
        var account = new Account();
        var (_, first, second) = serializer.Deserialize<(ParticipantRecord<Account>, Account, Account)>(
            serializer.SerializeToArray((record, account, account)));
        Assert.Same(first, second);

        var copy = services.GetRequiredService<DeepCopier>().Copy(record)!;
        Assert.Equal(ids, copy.Finished);
        Assert.NotSame(ids, copy.Finished);
    }
}

/// <summary>The record as version 0.3.0 declares it.</summary>
[GenerateSerializer]
internal sealed class PlainParticipantRecord
{
    [Id(0)] public Account State { get; set; } = new();

    [Id(1)] public List<string> Finished { get; set; } = [];
}
