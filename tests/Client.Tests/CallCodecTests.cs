using System.Collections;
using System.Reflection;
using System.Text.Json;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests the encoding of remote calls over sockets: every property of every record is transmitted, also between different versions.</summary>
public sealed class CallCodecTests
{
    private static readonly Dictionary<string, Action<Random>> Records = new()
    {
        [nameof(ServerInfo)] = random => Check(random, ServerCallCodec.Write, ServerCallCodec.ReadInfo),
        [nameof(ServerStatus)] = random => Check(random, ServerCallCodec.Write, ServerCallCodec.ReadStatus),
        [nameof(TransactionAnswer)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadAnswer),
        [nameof(TransactionSubmission)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadSubmission),
        [nameof(TransactionQuery)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadQuery),
        [nameof(TransactionSummary)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadSummary),
        [nameof(LoggedTransactions)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadLogged),
        [nameof(TransactionLine)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadLine),
        [nameof(MigrationRequest)] = random => Check(random, MigrationCallCodec.Write, MigrationCallCodec.ReadRequest),
        [nameof(MigrationStatus)] = random => Check(random, MigrationCallCodec.Write, MigrationCallCodec.ReadStatus),
        [nameof(DatabaseSummary)] = random => Check(random, TransactionCallCodec.Write, TransactionCallCodec.ReadDatabase),
    };

    public static TheoryData<string> Names => [.. Records.Keys];

    [Theory]
    [MemberData(nameof(Names))]
    public void Call_records_round_trip_across_versions_and_fail_only_with_JuteFormatException(string name)
    {
        for (var seed = 0; seed < 20; seed++)
        {
            Records[name](new Random(seed));
        }
    }

    private static void Check<T>(Random random, Action<CallWriter, T> write, CallReader.Fields<T> read)
    {
        var value = (T)Make(typeof(T), random);
        var writer = new CallWriter();
        writer.Record(value, (w, v) =>
        {
            write(w, v);
            w.Text("from a later version");
        });
        var bytes = writer.Written.ToArray();
        var reader = new CallReader(bytes);
        Assert.Equal(JsonSerializer.Serialize(value), JsonSerializer.Serialize(reader.Record(read)));

        // A record of an earlier version, which had only the first field.
        var nothing = new CallReader([0, 0, 0, 0]);
        Assert.NotNull(nothing.Record(read));
        bytes[random.Next(bytes.Length)] = (byte)random.Next(256);
        try
        {
            var damaged = new CallReader(bytes);
            damaged.Record(read);
        }
        catch (JuteFormatException)
        {
            // The reader rejects the damaged record.
        }
    }

    /// <summary>Creates a value in which every property is set, also for properties that are added later.</summary>
    private static object Make(Type type, Random random)
    {
        if (Nullable.GetUnderlyingType(type) is { } inner)
        {
            return Make(inner, random);
        }

        if (type.IsArray)
        {
            var array = Array.CreateInstance(type.GetElementType()!, random.Next(1, 4));
            for (var i = 0; i < array.Length; i++)
            {
                array.SetValue(Make(type.GetElementType()!, random), i);
            }

            return array;
        }

        return type switch
        {
            _ when type == typeof(string) => "text-ü-" + random.Next(),
            _ when type == typeof(int) => random.Next(1, int.MaxValue),
            _ when type == typeof(long) => random.NextInt64(1, long.MaxValue),
            _ when type == typeof(bool) => true,
            _ when type == typeof(byte) => (byte)random.Next(1, 256),
            _ when type.IsEnum => Enum.GetValues(type).GetValue(random.Next(1, Enum.GetValues(type).Length))!,
            _ => MakeRecord(type, random),
        };
    }

    private static object MakeRecord(Type type, Random random)
    {
        var constructor = type.GetConstructors().MaxBy(c => c.GetParameters().Length)!;
        var record = constructor.Invoke([.. constructor.GetParameters().Select(p => Make(p.ParameterType, random))]);
        foreach (var property in type.GetProperties(BindingFlags.Public | BindingFlags.Instance).Where(p => p.CanWrite))
        {
            property.SetValue(record, Make(property.PropertyType, random));
        }

        Assert.All(type.GetProperties().Where(p => p.CanWrite), p => Assert.False(p.GetValue(record) is null or IList { Count: 0 }, p.Name));
        return record;
    }
}
