// Surrogates by which Orleans sends the migration records of src/Common; see ServerSurrogates.cs.
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Migration;

namespace GrainKeeper.Contracts.Migration;

/// <summary>The record as <see cref="MigrationCallCodec"/> writes it: later versions append fields, which earlier ones skip.</summary>
[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct MigrationRequestSurrogate
{
    [Id(0)] public byte[]? Fields;
}

[RegisterConverter]
internal sealed class MigrationRequestConverter : IConverter<MigrationRequest, MigrationRequestSurrogate>
{
    public MigrationRequest ConvertFromSurrogate(in MigrationRequestSurrogate surrogate)
    {
        var reader = new CallReader(surrogate.Fields);
        return MigrationCallCodec.ReadRequest(ref reader);
    }

    public MigrationRequestSurrogate ConvertToSurrogate(in MigrationRequest value)
    {
        var writer = new CallWriter();
        MigrationCallCodec.Write(writer, value);
        return new MigrationRequestSurrogate { Fields = writer.Written.ToArray() };
    }
}

/// <summary>The record as <see cref="MigrationCallCodec"/> writes it.</summary>
[GenerateSerializer(IncludePrimaryConstructorParameters = true), Immutable]
internal struct MigrationStatusSurrogate
{
    [Id(0)] public byte[]? Fields;
}

[RegisterConverter]
internal sealed class MigrationStatusConverter : IConverter<MigrationStatus, MigrationStatusSurrogate>
{
    public MigrationStatus ConvertFromSurrogate(in MigrationStatusSurrogate surrogate)
    {
        var reader = new CallReader(surrogate.Fields);
        return MigrationCallCodec.ReadStatus(ref reader);
    }

    public MigrationStatusSurrogate ConvertToSurrogate(in MigrationStatus value)
    {
        var writer = new CallWriter();
        MigrationCallCodec.Write(writer, value);
        return new MigrationStatusSurrogate { Fields = writer.Written.ToArray() };
    }
}
