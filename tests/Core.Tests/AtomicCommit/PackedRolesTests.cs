using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

[Trait("Tier", "Full")]
public sealed class PackedRolesTests
{
    [Theory]
    [InlineData(1, 40)]
    [InlineData(2, 3_000)]
    public void Random_changes_give_the_results_of_an_ordered_dictionary(int seed, int transactions)
    {
        var (random, roles) = (new Random(seed), new PackedRoles());
        var model = new OrderedDictionary<TransactionRoleKey, string>();
        var (snapshot, copy, expected) = (roles.Snapshot(), roles.Copy(), model.ToArray());
        for (var step = 1; step <= 20_000; step++)
        {
            var role = TransactionRole.Of(new ParticipantId($"p{random.Next(8, 11)}"));
            var key = new TransactionRoleKey(new TransactionId("root", 7, random.Next(transactions) + 1), role);
            Assert.Equal(model.GetValueOrDefault(key), Text(roles.Find(key)));
            if (model.Remove(key, out var known))
            {
                Assert.Equal(known, Text(roles.Remove(key)));
            }
            else
            {
                var value = new byte[random.Next(1_000) == 0 ? 40_000 : random.Next(4) * 70];
                random.NextBytes(value.AsSpan(random.Next(value.Length + 1)));
                roles.Add(key, value);
                model.Add(key, Convert.ToHexString(value));
            }

            if (step % 5_000 == 0)
            {
                Assert.Equal(expected, snapshot.Select(r => KeyValuePair.Create(r.Key, Text(r.Value)!)));
                Assert.All(expected, r => Assert.Equal(r.Value, Text(copy.Remove(r.Key))));
                (snapshot, copy, expected) = (roles.Snapshot(), roles.Copy(), model.ToArray());
            }
        }

        foreach (var (key, value) in model)
        {
            Assert.Equal((key, value), (roles.FindOldest()!.Value.Key, Text(roles.Remove(key))));
        }

        Assert.Equal((0, 128L, false), (roles.Count, roles.Bytes, roles.FindOldest().HasValue));
    }

    private static string? Text(ReadOnlyMemory<byte>? value) =>
        value is { } bytes ? Convert.ToHexString(bytes.Span) : null;
}
