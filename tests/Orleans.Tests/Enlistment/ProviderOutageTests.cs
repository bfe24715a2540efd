using System.Buffers;
using GrainKeeper.Client.Errors;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Serialization;
using Orleans.Serialization.Buffers;
using Orleans.Serialization.Serializers;
using Orleans.Serialization.WireProtocol;

namespace GrainKeeper.Orleans.Tests.Enlistment;

[Trait("Tier", "Full")]
[Collection(nameof(GrainKeeperFixture))]
public sealed class ProviderOutageTests(GrainKeeperFixture keeper)
{
    [Fact]
    public async Task Caller_learns_whether_the_storage_of_another_silo_has_failed_for_a_transient_cause()
    {
        await using var cluster =
            await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new()).StartAsync();

        var outage = await FailActivationAsync(cluster, new ConnectionLossException("no server is connected"));
        var refusal = await FailActivationAsync(cluster, new NoAuthException("the ACL forbids it"));

        Assert.True(outage.IsTransient && outage.IsNotApplied, $"{outage}");
        Assert.False(refusal.IsTransient, $"{refusal}");
    }

    [Theory]
    [InlineData("storage")]
    [InlineData("directory")]
    [InlineData("reminders")]
    public void Each_provider_alone_sends_an_outage_that_any_caller_can_read(string provider)
    {
        using var silo = new ServiceCollection().AddOrleans(builder => _ = provider switch
        {
            "storage" => builder.AddGrainKeeperGrainStorageAsDefault(),
            "directory" => builder.AddGrainKeeperGrainDirectory(),
            _ => builder.UseGrainKeeperReminders(),
        }).BuildServiceProvider();
        using var caller = new ServiceCollection().AddSerializer().BuildServiceProvider();
        var outage = new OrleansException("a provider has failed", new ConnectionLossException("no server"));

        var sent = silo.GetRequiredService<Serializer<Exception>>().SerializeToArray(outage);

        var error = caller.GetRequiredService<Serializer<Exception>>().Deserialize(sent)!;
        Assert.Equal((true, "ConnectionLossException: no server"), (error.IsTransient, error.InnerException?.Message));
    }

    [Fact]
    public void Program_that_lets_Orleans_send_these_exceptions_still_gets_their_types()
    {
        using var services = new ServiceCollection()
            .AddOrleans(silo => silo.AddGrainKeeperGrainDirectory().UseGrainKeeperTransactions())
            .Configure<ExceptionSerializationOptions>(o => o.SupportedNamespacePrefixes.Add("GrainKeeper"))
            .BuildServiceProvider();
        var serializer = services.GetRequiredService<Serializer<Exception>>();

        Assert.IsType<NoAuthException>(serializer.Deserialize(serializer.SerializeToArray(new NoAuthException("no"))));
    }

    [Fact]
    public void Codec_that_the_program_adds_after_a_provider_sends_these_exceptions()
    {
        using var services = new ServiceCollection()
            .AddOrleans(silo => silo.AddGrainKeeperGrainDirectory().UseGrainKeeperTransactions())
            .AddSingleton<IGeneralizedCodec, OwnCodec>()
            .BuildServiceProvider();
        var serializer = services.GetRequiredService<Serializer<Exception>>();

        Assert.Equal("own", Send(new NoAuthException("no")));
        Assert.Equal("ConnectionLossException: no", Send(new ConnectionLossException("no")));

        string Send(Exception error) => serializer.Deserialize(serializer.SerializeToArray(error))!.Message;
    }

    private static async Task<Exception> FailActivationAsync(PurseCluster cluster, Exception cause)
    {
        cluster.Storage.BeforeRead = () => throw cause;
        await using var transaction = await cluster.Keeper.Transactions.BeginAsync();
        var error = await Assert.ThrowsAnyAsync<Exception>(
            () => transaction.EnlistAsync(cluster.Grains, () => cluster.NewPurse().Add(1)));
        Assert.Contains(cause.Message, $"{error}", StringComparison.Ordinal);
        return error;
    }

    private sealed class OwnCodec : IGeneralizedCodec
    {
        public bool IsSupportedType(Type type) => type == typeof(NoAuthException);

        public void WriteField<T>(ref Writer<T> writer, uint fieldIdDelta, Type? expectedType, object? value)
            where T : IBufferWriter<byte> => writer.Session.CodecProvider.GetCodec<OrleansException>()
                .WriteField(ref writer, fieldIdDelta, expectedType!, new OrleansException("own"));

        public object ReadValue<TInput>(ref Reader<TInput> reader, Field field) => throw new NotSupportedException();
    }
}
