using System.Buffers;
using GrainKeeper.Client.Errors;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Serialization.Buffers;
using Orleans.Serialization.Serializers;
using Orleans.Serialization.WireProtocol;

namespace GrainKeeper.Orleans.Connections;

/// <summary>
/// Sends an exception of the client as an <see cref="OrleansException"/>, which every receiver can read. The storage
/// and the directory throw them during an outage, where no grain can catch them. Without a codec, a caller on another
/// silo would get an error of the serializer, which is not transient.
/// </summary>
internal sealed class ClientExceptionCodec(IServiceProvider services) : IGeneralizedCodec
{
    /// <summary>The program's own codecs take precedence. Two packages contain this class.</summary>
    public bool IsSupportedType(Type type) => type.IsAssignableTo(typeof(GrainKeeperException))
        && !services.GetServices<IGeneralizedCodec>()
            .Any(codec => codec.GetType().FullName != GetType().FullName && codec.IsSupportedType(type));

    public void WriteField<TBufferWriter>(
        ref Writer<TBufferWriter> writer, uint fieldIdDelta, Type? expectedType, object? value)
        where TBufferWriter : IBufferWriter<byte>
    {
        var error = (GrainKeeperException)value!;
        var substitute = new OrleansException($"{error.GetType().Name}: {error.Message}");
        if (error.IsTransient)
        {
            substitute.Data[ExceptionOutcomes.Transient] = true;
        }

        writer.Session.CodecProvider.GetCodec<OrleansException>()
            .WriteField(ref writer, fieldIdDelta, expectedType!, substitute);
    }

    public object ReadValue<TInput>(ref Reader<TInput> reader, Field field) => throw new NotSupportedException(
        "Orleans cannot send a GrainKeeperException as itself: declare the member or parameter as Exception");
}
