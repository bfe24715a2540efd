using System.Buffers;
using System.Text;
using Orleans.Serialization.Buffers;
using Orleans.Serialization.Cloning;
using Orleans.Serialization.Codecs;
using Orleans.Serialization.WireProtocol;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>Selects <see cref="FinishedIdsCodec"/> for the ids in a <see cref="ParticipantRecord{TState}"/>.</summary>
/// <param name="List">The ids.</param>
internal readonly record struct FinishedIds(List<string>? List);

/// <summary>
/// Writes ids in Orleans' format of a list of strings. Orleans' own codec also enters each string in its table of
/// references, which takes most of the time for a participant's 1,000 ids.
/// </summary>
/// <param name="lists">Orleans' codec.</param>
[RegisterSerializer, RegisterCopier]
internal sealed class FinishedIdsCodec(IFieldCodec<List<string>> lists)
    : IFieldCodec<FinishedIds>, IDeepCopier<FinishedIds>
{
    /// <inheritdoc/>
    public void WriteField<TBufferWriter>(
        ref Writer<TBufferWriter> writer, uint fieldIdDelta, Type? expectedType, FinishedIds value)
        where TBufferWriter : IBufferWriter<byte>
    {
        if (value.List is not [_, ..] ids)
        {
            lists.WriteField(ref writer, fieldIdDelta, typeof(List<string>), value.List!);
            return;
        }

        // Each field has a number in the table of references, even if it is not entered there.
        ReferenceCodec.MarkValueField(writer.Session);
        writer.WriteFieldHeaderExpected(fieldIdDelta, WireType.TagDelimited);
        UInt32Codec.WriteField(ref writer, 0, (uint)ids.Count);
        var delta = 1u;
        foreach (var id in ids)
        {
            var length = Encoding.UTF8.GetByteCount(id);
            ReferenceCodec.MarkValueField(writer.Session);
            writer.WriteFieldHeaderExpected(delta, WireType.LengthPrefixed);
            writer.WriteVarUInt32((uint)length);
            writer.EnsureContiguous(length);
            writer.AdvanceSpan(Encoding.UTF8.GetBytes(id, writer.WritableSpan));
            delta = 0;
        }

        writer.WriteEndObject();
    }

    /// <inheritdoc/>
    public FinishedIds ReadValue<TInput>(ref Reader<TInput> reader, Field field) =>
        new(lists.ReadValue(ref reader, field));

    /// <inheritdoc/>
    public FinishedIds DeepCopy(FinishedIds input, CopyContext context) =>
        new(input.List is null ? null : [.. input.List]);
}
