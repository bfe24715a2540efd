namespace GrainKeeper.Common.Jute;

/// <summary>
/// Arithmetic for the numbers of a session's writes: 1, 2, 3, …, and 1 again after <see cref="int.MaxValue"/>. There
/// are no gaps, so the last number determines the next one. Because the numbers wrap around, a number precedes another
/// one if it is less than half of the range behind it.
/// </summary>
internal static class WriteSequenceNumber
{
    private const int HalfWay = 1 << 30;

    /// <summary>The number after this one. 0 precedes the first number.</summary>
    /// <param name="number">The number.</param>
    public static int Next(int number) => number == int.MaxValue ? 1 : number + 1;

    /// <summary>Whether a number is equal to another one or precedes it.</summary>
    /// <param name="number">The number.</param>
    /// <param name="last">The other number.</param>
    public static bool IsUpTo(int number, int last) =>
        number > 0 && last > 0 && ((last - number) & int.MaxValue) < HalfWay;
}
